package replica_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/defaults"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/pkg/replica"
)

// promoted boots two nodes, "lead" and "late", and adds a third, "young". While "late" is stopped, "young" becomes a
// voter and gets more records. The returned function resets the leader's disk to its state before the promotion.
func promoted(t *testing.T) (c *cluster, lead, late, young *node, before func()) {
	c = boot(t, 2, nil)
	c.produce([16]byte{1}, 0, numbered(0, 10)...)
	lead = c.leader()
	late = c.others(lead)[0]
	young = c.add(nodeID(3))
	young.start()
	require.NoError(t, young.r.Bind(testCluster))
	require.NoError(t, lead.r.AddNonvoter(t.Context(), young.id))
	young.awaitNext(10)
	late.awaitNext(10)
	time.Sleep(5 * time.Second)
	disk := lead.fs.Kill()
	_ = late.stop()
	require.NoError(t, lead.r.AddVoter(t.Context(), young.id))
	c.produce([16]byte{1}, 10, numbered(10, 40)...)
	young.awaitNext(40)
	time.Sleep(5 * time.Second)
	return c, lead, late, young, func() { lead.fs = disk }
}

// A voter that missed another node's promotion elects that node, although it does not know it as a voter.
func TestANewVoterIsElected(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		c, lead, late, young, _ := promoted(t)
		_ = lead.stop() // for good
		late.start()
		c.eventually(func() bool { return young.r.View().IsLeader }, "two of three voters elect the one that is whole")
		late.awaitNext(40)
		c.close()
	})
}

// A node whose disk goes back to before another node's promotion asks the promoted node too.
func TestANodeFromBeforeAPromotion(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		c, old, late, young, before := promoted(t)
		_ = old.stop()
		_ = young.stop()
		before()
		old.start()
		late.start()
		young.start()
		require.True(t, c.hasLeaderWithin(time.Minute))
		c.awaitNext(40)
		c.close()
	})
}

// A node that comes back, and that its leader cannot reach for a while, does not make the leader
// step down.
func TestANodeThatComesBackLeavesTheLeaderInPeace(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		c := newCluster(t, func(cfg *replica.Config) { cfg.Heartbeat = defaults.HeartbeatTimeout })
		net := pathsOf(c)
		c.bootSettled(5)
		first := c.leader()
		second := c.others(first)[0]
		_ = first.stop()
		_ = second.stop()
		lead := c.leader()
		time.Sleep(time.Minute)
		term := lead.r.View().Term
		first.start()
		time.Sleep(10 * time.Second)
		net.lose(lead, second, every)
		second.start()
		time.Sleep(6 * time.Second)
		net.lose(lead, second, nil)
		time.Sleep(10 * time.Second)
		require.Equal(t, term, c.leader().r.View().Term, "a healthy leader had to step down")
		c.close()
	})
}

// replacedAndRestored boots c and replaces one voter with the node "young", which has all 40 records. Afterwards the
// removed voter runs again, the leader is gone, and the node "old" is stopped with a disk from before the removal.
// "old" and the removed voter are a majority of their configuration, which does not include "young".
func replacedAndRestored(t *testing.T, c *cluster) (old, young *node) {
	c.boot(3)
	c.produce([16]byte{1}, 0, numbered(0, 10)...)
	lead := c.leader()
	followers := c.others(lead)
	old, removed := followers[0], followers[1]
	old.awaitNext(10)
	removed.awaitNext(10)
	time.Sleep(5 * time.Second)
	before := old.fs.Kill()
	_ = removed.stop()
	require.NoError(t, lead.r.RemovePeer(t.Context(), removed.id))
	young = c.add(nodeID(4))
	young.start()
	require.NoError(t, young.r.Bind(testCluster))
	require.NoError(t, lead.r.AddVoter(t.Context(), young.id))
	c.produce([16]byte{1}, 10, numbered(10, 40)...)
	young.awaitNext(40)
	old.awaitNext(40)
	time.Sleep(5 * time.Second)
	_ = lead.stop()
	_ = old.stop()
	old.fs = before
	removed.start()
	time.Sleep(10 * time.Second)
	return old, young
}

func TestANodeFromBeforeAReplacementAsksAWitness(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		c := newCluster(t, func(cfg *replica.Config) { cfg.Witnesses = func() []string { return []string{nodeID(4)} } })
		net := pathsOf(c)
		old, young := replacedAndRestored(t, c)
		net.lose(young, old, every) // drop the new voter's requests, so that the other two have time for an election
		old.start()
		time.Sleep(15 * time.Second)
		net.lose(young, old, nil)
		require.Equal(t, young.id, c.leader().id)
		old.awaitNext(40)
		c.close()
	})
}

// Gossip may take longer to find the new voter than the node waits at its start.
func TestANodeFromBeforeAReplacementHeedsANewerCandidate(t *testing.T) {
	for range 20 { // the timers decide which candidate comes first
		testutil.Bubble(t, func(t *testing.T) {
			c := newCluster(t, func(cfg *replica.Config) { cfg.Heartbeat = defaults.HeartbeatTimeout })
			old, young := replacedAndRestored(t, c)
			old.start()
			require.Equal(t, young.id, c.leader().id)
			old.awaitNext(40)
			c.close()
		})
	}
}
