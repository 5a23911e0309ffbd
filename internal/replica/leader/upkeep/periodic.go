package upkeep

import (
	"context"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/replica/leader/dispatch"
	"github.com/logd-io/logd/internal/replica/leader/lead"
)

// periodicInterval is how soon the leader notices a new schedule or a jump of the clock, and retries a tick.
const periodicInterval = time.Second

// Periodic appends the queues' periodic jobs. It is no part of Queues, whose sweeps read records and may take long.
type Periodic struct {
	Dispatcher *dispatch.Dispatcher
	Logger     hclog.Logger
}

// Run appends the jobs while this node leads.
func (p Periodic) Run(ctx context.Context, n lead.Node) {
	var warnedAt time.Time
	lead.Repeat(ctx, periodicInterval, func(ctx context.Context) {
		for ctx.Err() == nil {
			next, err := p.Dispatcher.Tick(ctx)
			if _, isLeader := n.Term(); !isLeader {
				return
			}
			if err != nil && ctx.Err() == nil && time.Since(warnedAt) >= time.Minute {
				warnedAt = time.Now()
				p.Logger.Warn("a periodic job is late; the leader keeps trying", "err", err)
			}
			delay := next.Sub(n.Now().Now)
			if next.IsZero() || delay > periodicInterval {
				return
			}
			wait.SleepUnless(delay, ctx.Done()) // the next round would come too late
		}
	})
}
