// Package lead is what a leader's loops need of their replica.
//
// A loop is a function of a context and a Node. It runs on every node for as long as one run of Raft, and acts only while
// Node.Term says that the node leads.
package lead

import (
	"context"
	"time"

	"github.com/logd-io/logd/internal/base/clock"
	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/catalog"
)

// Node is one run of Raft, as a leader's loop sees it.
type Node interface {
	// Term returns Raft's term, and whether this node may propose in it. Such a node has applied the entries of all
	// earlier terms, is not draining, and does not doubt its state. It may have been deposed without knowing it.
	Term() (term uint64, isLeader bool)
	// Catalog returns the replicated state, as far as this node has applied it.
	Catalog() *catalog.Catalog
	// Now returns the guarded time (I37).
	Now() clock.Time
	// Propose commits a control entry, and returns the state machine's verdict. After an error the entry may still be
	// applied. op names the entry in errors.
	Propose(ctx context.Context, data []byte, op string) (machine.Verdict, error)
	// Confirm returns nil if a majority still takes this node for the leader of the term. The catalog then shows
	// everything that was acknowledged before the call.
	Confirm(ctx context.Context, term uint64) error
}

// Repeat calls round once in each period, until ctx ends.
func Repeat(ctx context.Context, period time.Duration, round func(context.Context)) {
	tick := wait.NewTicker(period)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			round(ctx)
		}
	}
}
