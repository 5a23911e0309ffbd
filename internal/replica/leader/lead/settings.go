package lead

import (
	"context"
	"errors"
	"sync/atomic"

	"golang.org/x/sync/semaphore"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
)

// maxChanges bounds how many changes of settings are in flight. Concurrent changes share commits, so a deletion has to
// wait for only a few commits.
const maxChanges = 128

// ErrOutdatedPlan refuses a deletion. The next round plans anew.
var ErrOutdatedPlan = errors.New("the term or a setting has changed since the deletion was planned")

// SettingsLock orders deletions and the changes of their settings (I36). A deletion is planned first and proposed later,
// and would otherwise take records that an operator has meanwhile chosen to keep. The lock outlives a run of Raft.
type SettingsLock struct {
	// A change takes one token, and a deletion takes all. The semaphore is FIFO, so neither starves.
	tokens *semaphore.Weighted
	// isUnsettled is true if a change that has returned its token may still be in flight. Only a holder of tokens writes it.
	isUnsettled atomic.Bool
}

// NewSettingsLock returns a lock that nobody holds.
func NewSettingsLock() *SettingsLock {
	return &SettingsLock{tokens: semaphore.NewWeighted(maxChanges)}
}

// Settled waits until this node's pending changes of topics and queues have finished, and then calls f. New changes and
// reloads wait until f returns. f must not lock Raft's configuration, since a swap of packs takes that lock first.
func (l *SettingsLock) Settled(ctx context.Context, n Node, f func() error) error {
	if l.tokens.Acquire(ctx, maxChanges) != nil {
		return context.Cause(ctx)
	}
	defer l.tokens.Release(maxChanges)
	if l.isUnsettled.Load() {
		// f would compare the settings before an abandoned change, and its entry would be applied after that change.
		// So commit a barrier, which raises no floor.
		if _, err := n.Propose(ctx, entry.SetLowest(0), "await changes of retention periods"); err != nil {
			return err
		}
		l.isUnsettled.Store(false)
	}
	return f()
}

// Change is Node.Propose for an entry that may change what a topic or queue keeps. It never overlaps with Settled.
func (l *SettingsLock) Change(ctx context.Context, n Node, data []byte, op string) (machine.Verdict, error) {
	if l.tokens.Acquire(ctx, 1) != nil {
		return 0, context.Cause(ctx)
	}
	defer l.tokens.Release(1)
	return l.ChangeLocked(ctx, n, data, op)
}

// ChangeLocked is Change for a caller inside Settled.
func (l *SettingsLock) ChangeLocked(ctx context.Context, n Node, data []byte, op string) (machine.Verdict, error) {
	v, err := n.Propose(ctx, data, op)
	if err != nil {
		l.isUnsettled.Store(true)
	}
	return v, err
}

// AwaitDeletions waits until the earlier calls of Settled have returned, or ctx ends.
func (l *SettingsLock) AwaitDeletions(ctx context.Context) {
	if l.tokens.Acquire(ctx, 1) == nil {
		l.tokens.Release(1)
	}
}
