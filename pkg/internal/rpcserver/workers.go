package rpcserver

import (
	"sync"
	"sync/atomic"
)

// task is the handler of a call, or the writer of a connection.
type task interface{ run() }

// workers runs each task at once on a goroutine of its own, and keeps some goroutines for later tasks.
type workers struct {
	maxIdle int64
	idle    atomic.Int64 // the goroutines that wait on next
	next    chan task
	running sync.WaitGroup
	closing sync.Once
}

func newWorkers(maxIdle int) *workers {
	return &workers{maxIdle: int64(maxIdle), next: make(chan task)}
}

// start runs t. It never blocks.
func (w *workers) start(t task) {
	select {
	case w.next <- t:
	default:
		w.running.Add(1)
		go w.work(t)
	}
}

func (w *workers) work(t task) {
	defer w.running.Done()
	for t != nil {
		t.run()
		t = nil
		if w.idle.Add(1) <= w.maxIdle {
			t = <-w.next
		}
		w.idle.Add(-1)
	}
}

// close waits for all goroutines. No task may start any more.
func (w *workers) close() {
	w.closing.Do(func() { close(w.next) })
	w.running.Wait()
}
