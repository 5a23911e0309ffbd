package upkeep

import (
	"context"

	"github.com/hashicorp/go-hclog"

	"github.com/logd-io/logd/internal/replica/leader/dispatch"
	"github.com/logd-io/logd/internal/replica/leader/lead"
	"github.com/logd-io/logd/internal/replica/state/entry"
)

// Queues does for the queues what no worker's call would do; see dispatch.Dispatcher.Sweep.
type Queues struct {
	Dispatcher *dispatch.Dispatcher
	Wanted     func() entry.Limits // as for Limits
	Logger     hclog.Logger
}

// Run sweeps the queues while this node leads.
func (q Queues) Run(ctx context.Context, n lead.Node) {
	lead.Repeat(ctx, dispatch.SweepInterval, func(ctx context.Context) {
		if q.Wanted().Jobs > n.Catalog().Limits().Jobs {
			return // a raised limit is not replicated yet, and the old one would make queues forget dead jobs
		}
		e := q.Dispatcher.SweepRows(ctx)
		if e.Dead > 0 {
			q.Logger.Warn("a queue forgets its oldest dead jobs early; their letters remain. Redrive or cancel dead jobs, or raise queues.max_jobs",
				"topic", e.Queue.Topic, "queue", e.Queue.Name, "jobs", e.Dead)
		}
		if e.Settled > 0 {
			q.Logger.Warn("a queue forgets which of its oldest dead letters were cancelled or redriven, so a redrive may repeat them. Raise queues.max_jobs",
				"topic", e.Queue.Topic, "queue", e.Queue.Name, "rows", e.Settled)
		}
	})
}
