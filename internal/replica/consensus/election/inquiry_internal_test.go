package election

import (
	"context"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/consensus/raftstore"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/memfs"
)

// The restored node "a" may have elected node "b", which is repairing. A second vote in that term would give two
// entries the same index and term.
func TestARestoredNodeDoesNotVoteInARepairingNodesTerm(t *testing.T) {
	old := raftstore.EntryID{Index: 10, Term: 2}
	for name, tc := range map[string]struct {
		repairing Answer
		free      uint64
	}{
		"it reports a later term":       {Answer{Term: 3, Frontiers: map[string]raftstore.EntryID{"b": old}}, 4},
		"only its log shows that term":  {Answer{Frontiers: map[string]raftstore.EntryID{"b": {Index: 11, Term: 3}}}, 4},
		"it is in this node's own term": {Answer{Term: 2, Frontiers: map[string]raftstore.EntryID{"b": old}}, 3},
	} {
		testutil.Bubble(t, func(t *testing.T) {
			v := New(newFrontiers("a"), func() raftstore.EntryID { return old }, hclog.NewNullLogger())
			v.Suspend(old.Term)
			ctx, cancel := context.WithTimeout(t.Context(), 2*repairTimeout)
			defer cancel()
			all := func() []string { return []string{"a", "b", "c"} }
			v.Run(ctx, Cluster{
				Heartbeat: time.Second, IsLeaderless: func() bool { return true }, Members: all, Voters: all, Known: all,
				IsStopping: never, HasCaughtUp: never,
				Ask: func(_ context.Context, id string) (Answer, bool) {
					return Answer{Term: old.Term, Frontiers: map[string]raftstore.EntryID{"a": old, "c": old}}, id == "c"
				},
				AskRepairing: func(context.Context, string) Answer { return tc.repairing },
			})
			require.NoError(t, v.CheckVote("c", old), name)
			require.Equal(t, tc.free, v.FreeTerm(), name)
		})
	}
}

func never() bool { return false }

// Late requests of a deposed leader make Raft name that leader. The silent voter "b" may still have more.
func TestOnlyCatchingUpWithALeaderEndsTheWait(t *testing.T) {
	old, acknowledged := raftstore.EntryID{Index: 10, Term: 2}, raftstore.EntryID{Index: 20, Term: 2}
	testutil.Bubble(t, func(t *testing.T) {
		v := New(Open(memfs.New(), "/", "a", hclog.NewNullLogger()), func() raftstore.EntryID { return old }, hclog.NewNullLogger())
		v.Suspend(old.Term)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		all := func() []string { return []string{"a", "b", "c"} }
		v.Run(ctx, Cluster{
			Heartbeat: time.Second, IsLeaderless: never, IsStopping: never, HasCaughtUp: never, Members: all, Voters: all,
			Ask: func(_ context.Context, id string) (Answer, bool) {
				return Answer{Term: 2, Frontiers: map[string]raftstore.EntryID{"a": acknowledged, "b": old, "c": acknowledged}}, id == "c"
			},
		})
		require.ErrorContains(t, v.CheckVote("c", acknowledged), "withholds its vote")
	})
}

// A node stores a term before its vote in it. A copy from in between looks current if the node has acknowledged nothing since.
func TestAStartedNodeDoesNotVoteInItsStoredTerm(t *testing.T) {
	last := raftstore.EntryID{Index: 5, Term: 7}
	v := New(newFrontiers("a"), func() raftstore.EntryID { return last }, hclog.NewNullLogger())
	v.Suspend(8)
	v.resume(map[string]Answer{"b": {Term: 8, Frontiers: map[string]raftstore.EntryID{"a": last, "b": last}}}, 0, time.Second)
	require.EqualValues(t, 9, v.FreeTerm())
}
