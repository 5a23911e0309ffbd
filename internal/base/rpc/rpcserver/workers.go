package rpcserver

import (
	"sync"
	"sync/atomic"
	"time"
)

// Idle goroutines beyond minWorkers end within trimDelay, so that a quiet server gives their stacks back.
const (
	minWorkers = 4
	trimDelay  = 5 * time.Second
)

// task is the handler of a call, or the writer of a connection.
type task interface{ run() }

// workers runs each task at once on a goroutine of its own, and keeps some goroutines for later tasks.
type workers struct {
	maxIdle   int64
	idle      atomic.Int64 // the goroutines that wait on next
	next      chan task    // a nil task ends its goroutine
	running   sync.WaitGroup
	isTrimDue atomic.Bool // trimTimer runs

	mu        sync.Mutex
	trimTimer *time.Timer // guarded by mu
	isClosed  bool        // guarded by mu
}

func newWorkers(maxIdle int) *workers {
	return &workers{maxIdle: int64(maxIdle), next: make(chan task)}
}

// start runs t. It never blocks.
func (w *workers) start(t task) {
	select {
	case w.next <- t:
	default:
		// Never wait for a worker: the caller holds its connection's lock, which the busy ones may need.
		w.running.Add(1)
		go w.work(t)
	}
}

func (w *workers) work(t task) {
	defer w.running.Done()
	for t != nil {
		t.run()
		t = nil
		if idle := w.idle.Add(1); idle <= w.maxIdle {
			if idle > minWorkers && !w.isTrimDue.Load() {
				w.scheduleTrim()
			}
			t = <-w.next
		}
		w.idle.Add(-1)
	}
}

func (w *workers) scheduleTrim() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.isClosed {
		return
	}
	if wasDue := w.isTrimDue.Swap(true); !wasDue {
		w.trimTimer = time.AfterFunc(trimDelay, w.trim)
	}
}

// trim ends the idle goroutines beyond minWorkers. A busy server starts them again.
func (w *workers) trim() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.isTrimDue.Store(false)
	// The timer may fire after close, when a send on next would panic.
	for excess := w.idle.Load() - minWorkers; excess > 0 && !w.isClosed; excess-- {
		select {
		case w.next <- nil:
		default:
			return
		}
	}
}

// close waits for all goroutines. No task may start any more.
func (w *workers) close() {
	w.mu.Lock()
	if !w.isClosed {
		w.isClosed = true
		close(w.next)
	}
	if w.trimTimer != nil {
		w.trimTimer.Stop()
	}
	w.mu.Unlock()
	w.running.Wait()
}
