// Package upkeep has the leader's small loops, which keep the replicated tables within their limits and append periodic
// jobs.
package upkeep

import (
	"context"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/logd-io/logd/internal/replica/leader/lead"
	"github.com/logd-io/logd/internal/replica/state/entry"
)

// limitsTimeout bounds the commit of new limits.
const limitsTimeout = 10 * time.Second

// Limits replicates the leader's limits. Nodes that judged by their own configuration would diverge (I30).
type Limits struct {
	Wanted func() entry.Limits
	Logger hclog.Logger
}

// Run keeps the wanted limits in force while this node leads.
func (l Limits) Run(ctx context.Context, n lead.Node) {
	lead.Repeat(ctx, time.Second, func(ctx context.Context) {
		if _, isLeader := n.Term(); !isLeader {
			return
		}
		ctx, cancel := context.WithTimeout(ctx, limitsTimeout)
		defer cancel()
		l.Enforce(ctx, n)
	})
}

// Enforce commits the wanted limits, if different ones are in force.
func (l Limits) Enforce(ctx context.Context, n lead.Node) {
	// The entry names the current format. With a newer one, a reload would switch the cluster.
	format := n.Catalog().Format()
	limits := l.Wanted()
	if n.Catalog().Limits() == limits {
		return
	}
	if _, err := n.Propose(ctx, entry.SetFormat(format, limits), "set limits"); err != nil {
		l.Logger.Debug("the leader could not set the limits", "err", err) // the next round tries again
	}
}
