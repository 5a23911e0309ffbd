package kafka

import (
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/logd-io/logd/internal/limits/membudget"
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

	// since is when the step would have begun without its pauses. It is nil between reads or writes.
	since atomic.Pointer[time.Time]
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

// watch runs a read or a write.
func (w *watchdog) watch(move func([]byte) (int, error), b []byte) (int, error) {
	since := time.Now().Add(-w.waited)
	w.since.Store(&since)
	w.timer.Reset(stallTimeout - w.waited)
	n, err := move(b)
	w.timer.Stop()
	w.since.Store(nil)
	w.waited = time.Since(since)
	w.count(n)
	return n, err
}

func (w *watchdog) check() {
	since := w.since.Load()
	if since == nil {
		return
	}
	stalled := time.Since(*since).Round(time.Millisecond)
	switch {
	case w.timeout > 0 && stalled >= w.timeout:
		w.conn.abort(fmt.Errorf("the client has stalled within a frame for %v", stalled))
	case stalled >= stallTimeout && w.isMemoryShort():
		w.conn.abort(fmt.Errorf("the client has stalled within a frame for %v, while other requests wait for memory; if it is only slow, raise limits.memory", stalled))
	default:
		w.timer.Reset(stallTimeout / 4)
	}
}

func (w *watchdog) isMemoryShort() bool {
	uses := []membudget.Use{membudget.Requests, membudget.Expansion, membudget.Responses, membudget.Streams}
	return slices.ContainsFunc(uses, func(use membudget.Use) bool { return w.conn.server.Memory.Usage(use).Waiting > 0 })
}
