package packer

import (
	"context"
	"runtime"
	"time"

	"github.com/logd-io/logd/internal/base/wait"
)

const (
	// While the log grows, a task that is not urgent alternates between these times of work and pause.
	workSlice  = time.Millisecond
	pauseSlice = 4 * time.Millisecond
)

// pacer makes a task give way to clients, unless it is urgent. One goroutine uses it.
type pacer struct {
	isUrgent func() bool
	applied  func() uint64
	seen     uint64    // the result of applied at the last pause
	since    time.Time // when the current slice of work began
}

// pause waits if the task has used its slice, and the log has grown.
func (p *pacer) pause(ctx context.Context) {
	if p.isUrgent() || time.Since(p.since) < workSlice {
		return
	}
	if now := p.applied(); now != p.seen {
		p.seen = now
		wait.SleepUnless(pauseSlice, ctx.Done())
	}
	p.since = time.Now()
}

// cores implements pack.Task.Cores. A task that is not urgent gets one core even while nobody produces, since readers
// may need the others. GOMAXPROCS follows a container's CPU limit.
func (p *pacer) cores() int {
	if p.isUrgent() {
		return runtime.GOMAXPROCS(0)
	}
	return 1
}
