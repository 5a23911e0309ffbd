package replica_test

import (
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
)

// I11: a wiped node that came back under its name answers neither for its former id nor for another cluster.
// Without the check it grants a vote that the former node had already given.
func TestAVoteIsForTheNodeThatIsAsked(t *testing.T) {
	t.Parallel()
	for name, other := range map[string]string{"an older id": "", "another cluster": "11111111-0000-4000-8000-000000000000"} {
		t.Run(name, func(t *testing.T) {
			c, n, p := bootFollower(t)
			p.clusterID = other
			asked := n.id
			if other == "" {
				asked = "n1.ffffffff"
				c.mu.Lock()
				c.nodes[asked] = n // a dial to the old id reaches the same machine
				c.mu.Unlock()
			}
			var resp raft.RequestVoteResponse
			err := p.net.RequestVote(raft.ServerID(asked), raft.ServerAddress(asked),
				&raft.RequestVoteRequest{RPCHeader: p.header(), Term: 5, LastLogIndex: 9, LastLogTerm: 4}, &resp)
			require.Error(t, err)
			require.Equal(t, uint64(1), n.r.Stats().Term)
		})
	}
}

// I7: a checkpoint does not count as held just because the log reaches beyond it. The leader would believe that
// response, and could never replicate from there.
func TestACheckpointThatContradictsTheLogIsNotHeld(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		meta, state := checkpointOf(t, 5)
		c, n, p := bootFollower(t)
		resp, err := p.appendEntries(n.id, 3, 2, 1, 2, entries(3, meta.Index+10, 3, "stale")...)
		require.NoError(t, err)
		require.True(t, resp.Success)
		_, err = p.appendEntries(n.id, 4, 0, 0, 0)
		require.NoError(t, err)
		_, err = p.install(n.id, 4, meta, 4, state)
		require.Error(t, err, "no answer while the checkpoint is installed")
		c.eventually(func() bool { return n.r.Log().Start().Index == meta.Index && n.r.Raft() != nil }, "installed")
		install, err := p.install(n.id, 4, meta, 4, state)
		require.NoError(t, err)
		require.True(t, install.Success)
		resp, err = p.appendEntries(n.id, 4, meta.Index, 4, meta.Index+1, entries(meta.Index+1, meta.Index+1, 4, "new")...)
		require.NoError(t, err)
		require.True(t, resp.Success, "the follower goes on from the checkpoint it said it has")
	})
}
