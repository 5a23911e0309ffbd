package replica_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/pkg/apierr"
)

// oldNode is the only node in this file's tests that runs the previous release.
const oldNode = "old.0000000a"

// pausableLeader is the leader of three voters. A test can make it wait while it stores entries.
type pausableLeader struct {
	*replica.Replica
	t      *testing.T
	paused atomic.Bool
	resume func()
}

// withPausableLeader runs test in virtual time.
func withPausableLeader(t *testing.T, test func(*testing.T, *pausableLeader)) {
	withPausableLeaderIn(t, replica.Format, test)
}

// withPausableLeaderIn is withPausableLeader for a test of the switch from an older format.
func withPausableLeaderIn(t *testing.T, format int, test func(*testing.T, *pausableLeader)) {
	testutil.Bubble(t, func(t *testing.T) {
		held, resume := context.WithCancel(t.Context())
		defer resume()
		o := &pausableLeader{t: t, resume: resume}
		c := newCluster(t, func(cfg *replica.Config) {
			cfg.FirstFormat = format
			cfg.FormatOf = func(_ context.Context, id string) (uint32, error) {
				if id == oldNode {
					return replica.OldestFormat, nil
				}
				return replica.Format, nil
			}
		})
		c.onOpen = func(_ string, r *replica.Replica) {
			r.BeforeStoring(func() {
				if o.paused.Load() {
					<-held.Done()
				}
			})
		}
		c.bootSettled(3)
		o.Replica = c.leader().r
		test(t, o)
	})
}

// begin keeps the leader from storing entries until o.resume is called. It starts the given function in a goroutine,
// and waits until that blocks.
func (o *pausableLeader) begin(call func() error) <-chan error {
	o.paused.Store(true)
	result := make(chan error, 1)
	go func() { result <- call() }()
	synctest.Wait()
	return result
}

// abandon starts a membership change, and cancels its context once it blocks.
func (o *pausableLeader) abandon(change func(context.Context, string) error, id string) {
	ctx, cancel := context.WithCancel(o.t.Context())
	result := o.begin(func() error { return change(ctx, id) })
	cancel()
	require.ErrorIs(o.t, <-result, context.Canceled)
}

// finish starts the given function, lets the leader store entries again, and returns the function's result.
func (o *pausableLeader) finish(call func() error) error {
	result := o.begin(call)
	o.resume()
	return <-result
}

func TestAPromotionSeesAnAbandonedRemoval(t *testing.T) {
	t.Parallel()
	withPausableLeader(t, func(t *testing.T, o *pausableLeader) {
		require.NoError(t, o.AddNonvoter(t.Context(), nodeID(4)))
		o.abandon(o.RemovePeer, nodeID(4))
		require.NoError(t, o.finish(func() error { return o.Promote(t.Context(), nodeID(4)) }))
		require.Len(t, o.Peers(), 3)
	})
}

func TestAJoinSeesTheNameOfAnAbandonedJoin(t *testing.T) {
	t.Parallel()
	withPausableLeader(t, func(t *testing.T, o *pausableLeader) {
		o.abandon(o.AddNonvoter, nodeID(4))
		err := o.finish(func() error { return o.AddNonvoter(t.Context(), "n4.ffffffff") })
		require.Equal(t, apierr.Invalid{Field: "id", Why: "name n4 already belongs to node " + nodeID(4) + ", which must be removed first"}, err)
	})
}

func TestACallerCanGiveUpBehindAnotherChange(t *testing.T) {
	t.Parallel()
	withPausableLeader(t, func(t *testing.T, o *pausableLeader) {
		first := o.begin(func() error { return o.AddNonvoter(t.Context(), nodeID(4)) })
		o.abandon(o.AddNonvoter, nodeID(5))
		o.resume()
		require.NoError(t, <-first)
		require.Len(t, o.Peers(), 4)
	})
}

// I29.
func TestTheFormatStaysWhileAnOldNodeIsJoining(t *testing.T) {
	t.Parallel()
	withPausableLeaderIn(t, replica.OldestFormat, func(t *testing.T, o *pausableLeader) {
		joined := o.begin(func() error { return o.AddNonvoter(t.Context(), oldNode) })
		upgraded := o.begin(func() error { return o.Upgrade(t.Context()) })
		time.Sleep(300 * time.Millisecond) // heartbeats confirm the leader, which then asks the members
		o.resume()
		require.NoError(t, <-joined)
		require.Equal(t, &replica.FormatError{Format: replica.Format, Old: []string{oldNode}}, <-upgraded)
	})
}

// Only a cluster that can still switch its format commits a barrier before a join.
func TestAJoinWithoutEffectWritesNoEntry(t *testing.T) {
	t.Parallel()
	for _, format := range []int{replica.OldestFormat, replica.Format} {
		withPausableLeaderIn(t, format, func(t *testing.T, o *pausableLeader) {
			last := o.Stats().LastIndex
			require.NoError(t, o.AddNonvoter(t.Context(), nodeID(2)))
			require.ErrorAs(t, o.AddNonvoter(t.Context(), "n2.ffffffff"), new(apierr.Invalid))
			require.Equal(t, last, o.Stats().LastIndex)
		})
	}
}

func TestARemovalNeedsTheConfigurationThatItsCallerSaw(t *testing.T) {
	t.Parallel()
	withPausableLeader(t, func(t *testing.T, o *pausableLeader) {
		require.NoError(t, o.AddNonvoter(t.Context(), nodeID(4)))
		require.NoError(t, o.AddNonvoter(t.Context(), nodeID(5)))
		seen := o.Peers()
		o.abandon(o.RemovePeer, nodeID(5))
		require.ErrorIs(t, o.finish(func() error { return o.RemovePeerFrom(t.Context(), nodeID(4), seen) }), replica.ErrPeersChanged)
		require.Equal(t, seen[:4], o.Peers())
	})
}
