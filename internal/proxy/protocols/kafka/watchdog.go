package kafka

import (
	"fmt"
	"sync/atomic"
	"time"

	"github.com/logd-io/logd/internal/base/limits/membudget"
)

const (
	// stallStepBytes is how much of a frame must move before a client's time begins again.
	stallStepBytes = 256 << 10
	// frameTimeout is the time for a step of a request.
	frameTimeout = time.Minute
	// stallTimeout is the time for any step while other requests wait for memory.
	stallTimeout = 2 * time.Second
)

// watchdog closes the connection of a client that stalls within a frame, and so keeps memory from others. Unlike a
// stream of gRPC, a frame cannot be given up alone. Kafka's clients reconnect and retry. It uses no deadline, since TLS
// cannot continue after one.
type watchdog struct {
	conn    *conn
	timeout time.Duration // for a step while memory is free; 0: none
	timer   *time.Timer

	// The goroutine that moves the bytes owns these.
	moved  int
	waited time.Duration

	current atomic.Pointer[transfer] // nil between reads or writes
}

// transfer is a read or a write that has not returned.
type transfer struct {
	since time.Time     // when the step would have begun without its pauses
	use   membudget.Use // of the frame's memory
}

func newWatchdog(c *conn, timeout time.Duration) *watchdog {
	w := &watchdog{conn: c, timeout: timeout}
	w.timer = time.AfterFunc(time.Hour, w.check)
	w.timer.Stop()
	return w
}

// reset begins a step.
func (w *watchdog) reset() {
	w.moved = 0
	w.waited = 0
}

func (w *watchdog) count(n int) {
	w.moved += n
	if w.moved >= stallStepBytes {
		w.reset()
	}
}

// watch runs a read or a write of a frame that holds memory of the given use.
func (w *watchdog) watch(move func([]byte) (int, error), b []byte, use membudget.Use) (int, error) {
	since := time.Now().Add(-w.waited)
	w.current.Store(&transfer{since, use})
	w.timer.Reset(stallTimeout - w.waited)
	n, err := move(b)
	w.timer.Stop()
	w.current.Store(nil)
	w.waited = time.Since(since)
	w.count(n)
	return n, err
}

func (w *watchdog) check() {
	current := w.current.Load()
	if current == nil {
		return
	}
	stalled := time.Since(current.since).Round(time.Millisecond)
	switch {
	case w.timeout > 0 && stalled >= w.timeout:
		w.conn.abort(fmt.Errorf("the client has stalled within a frame for %v", stalled))
	case stalled >= stallTimeout && w.blocksOthers(current.use):
		w.conn.abort(fmt.Errorf("the client has stalled within a frame for %v, while other requests wait for memory; if it is only slow, raise limits.memory", stalled))
	default:
		w.timer.Reset(stallTimeout / 4)
	}
}

// blocksOthers reports whether closing the connection would free memory that is short. Expansion is freed without the client.
func (w *watchdog) blocksOthers(use membudget.Use) bool {
	memory := w.conn.server.Memory
	hasWindows := w.conn.listBytes.Load() > 0 || w.conn.inbox.hasMemory()
	return memory.IsContended(use) || hasWindows && memory.IsContended(membudget.Windows)
}
