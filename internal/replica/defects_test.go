package replica_test

import (
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/testutil"
)

// The defect: after a restart Raft's log was
// applied to a log that held it already.
func TestDefect02RestartAppliesAgain(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		c := boot(t, 1, nil)
		n := c.node(nodeID(1))
		var want []string
		for _, msg := range []string{"one", "two", "three"} {
			c.produce([16]byte{9}, uint64(len(want)), msg)
			want = append(want, msg)
			if msg == "two" {
				require.NoError(t, n.r.Checkpoint()) // the next restart begins in the middle of the log
			}
			require.NoError(t, n.stop())
			n.start()
			n.await("the node leads again", func(v replica.View) bool { return v.IsLeader })
			_, msgs := n.read()
			require.Equal(t, want, msgs)
		}
	})
}

// The defect: a follower kept a tail that conflicted with the leader's, and silently cut the
// front of its log instead.
func TestDefect03ConflictingTailIsKept(t *testing.T) {
	t.Parallel()
	_, n, p := bootFollower(t)
	send := func(term, prev, prevTerm, commit uint64, entries ...*raft.Log) {
		t.Helper()
		resp, err := p.appendEntries(n.id, term, prev, prevTerm, commit, entries...)
		require.NoError(t, err)
		require.True(t, resp.Success)
	}
	send(2, 2, 1, 3, entries(3, 9, 2, "old")...)
	n.awaitNext(1)
	send(3, 4, 2, 4, entries(5, 6, 3, "new")...)
	send(3, 6, 3, 6)
	n.awaitNext(4)
	_, msgs := n.read()
	require.Equal(t, []string{"old 3", "old 4", "new 5", "new 6"}, msgs)
	require.Equal(t, uint64(6), n.r.Log().Last())
}
