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
			return // a raised limit is not replicated yet, and the old one would make abandoned queues yield
		}
		for _, name := range q.Dispatcher.Sweep(ctx) {
			q.Logger.Warn("an abandoned queue yields its oldest jobs, since all queues near queues.max_jobs; delete the queue if nobody needs it",
				"topic", name.Topic, "queue", name.Name)
		}
	})
}
