package replica_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/defaults"
	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/testutil"
)

// bootWithPromotion boots two nodes, "lead" and "lagging", and adds a third, "newVoter". While "lagging" is stopped,
// "newVoter" becomes a voter and gets more records. The returned function resets the leader's disk to its state before
// the promotion.
func bootWithPromotion(t *testing.T) (c *cluster, lead, lagging, newVoter *node, restoreDisk func()) {
	c = boot(t, 2, nil)
	c.produce([16]byte{1}, 0, numbered(0, 10)...)
	lead = c.leader()
	lagging = c.others(lead)[0]
	newVoter = c.startBound(nodeID(3), testCluster)
	require.NoError(t, lead.r.AddNonvoter(t.Context(), newVoter.id))
	newVoter.awaitNext(10)
	lagging.awaitNext(10)
	time.Sleep(5 * time.Second)
	disk := lead.fs.Kill()
	_ = lagging.stop()
	require.NoError(t, lead.r.AddVoter(t.Context(), newVoter.id))
	c.produce([16]byte{1}, 10, numbered(10, 40)...)
	newVoter.awaitNext(40)
	time.Sleep(5 * time.Second)
	return c, lead, lagging, newVoter, func() { lead.fs = disk }
}

// A voter that missed another node's promotion elects that node, although it does not know it as a voter.
func TestANewVoterIsElected(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		c, lead, lagging, newVoter, _ := bootWithPromotion(t)
		_ = lead.stop() // permanently
		lagging.start()
		c.eventually(func() bool { return newVoter.r.View().IsLeader }, "two of three voters elect the node with all records")
		lagging.awaitNext(40)
		c.close()
	})
}

// A node whose disk goes back to before another node's promotion asks the promoted node too.
func TestANodeFromBeforeAPromotion(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		c, restored, lagging, newVoter, restoreDisk := bootWithPromotion(t)
		_ = restored.stop()
		_ = newVoter.stop()
		restoreDisk()
		restored.start()
		lagging.start()
		newVoter.start()
		require.True(t, c.hasLeaderWithin(time.Minute))
		c.awaitNext(40)
		c.close()
	})
}

// A node that comes back, and that its leader cannot reach for a while, does not make the leader
// step down.
func TestAReturningNodeDoesNotDeposeTheLeader(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		c := newCluster(t, func(cfg *replica.Config) { cfg.Heartbeat = defaults.HeartbeatTimeout })
		net := newLossyNet(c)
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
		net.drop(lead, second, everyRPC)
		second.start()
		time.Sleep(6 * time.Second)
		net.drop(lead, second, nil)
		time.Sleep(10 * time.Second)
		require.Equal(t, term, c.leader().r.View().Term, "a healthy leader had to step down")
		c.close()
	})
}

// replacedAndRestored boots c and replaces one voter with the node "newVoter", which has all 40 records. Afterwards the
// removed voter runs again, the leader is gone, and the node "restored" is stopped with a disk from before the removal.
// "restored" and the removed voter are a majority of their configuration, which does not include "newVoter".
func replacedAndRestored(t *testing.T, c *cluster) (restored, newVoter, lead *node) {
	c.boot(3)
	c.produce([16]byte{1}, 0, numbered(0, 10)...)
	lead = c.leader()
	followers := c.others(lead)
	restored, removed := followers[0], followers[1]
	restored.awaitNext(10)
	removed.awaitNext(10)
	time.Sleep(5 * time.Second)
	before := restored.fs.Kill()
	_ = removed.stop()
	require.NoError(t, lead.r.RemovePeer(t.Context(), removed.id))
	newVoter = c.startBound(nodeID(4), testCluster)
	require.NoError(t, lead.r.AddVoter(t.Context(), newVoter.id))
	c.produce([16]byte{1}, 10, numbered(10, 40)...)
	newVoter.awaitNext(40)
	restored.awaitNext(40)
	time.Sleep(5 * time.Second)
	_ = lead.stop()
	_ = restored.stop()
	restored.fs = before
	removed.start()
	time.Sleep(10 * time.Second)
	return restored, newVoter, lead
}

func TestANodeFromBeforeAReplacementAsksAWitness(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		c := newCluster(t, func(cfg *replica.Config) { cfg.Witnesses = func() []string { return []string{nodeID(4)} } })
		net := newLossyNet(c)
		restored, newVoter, lead := replacedAndRestored(t, c)
		net.drop(newVoter, restored, everyRPC) // drop the new voter's requests, so that the other two have time for an election
		restored.start()
		time.Sleep(15 * time.Second)
		net.drop(newVoter, restored, nil)
		c.requireNoLeader()
		forced, err := restored.r.ForceVote(t.Context())
		require.NoError(t, err)
		require.Equal(t, []string{lead.id}, forced.Silent)
		require.Equal(t, newVoter.id, c.leader().id)
		restored.awaitNext(40)
		c.close()
	})
}

// Gossip may take longer to find the new voter than the node waits at its start.
func TestANodeFromBeforeAReplacementHeedsANewerCandidate(t *testing.T) {
	t.Parallel()
	for range 20 { // the timers decide which candidate comes first
		testutil.Bubble(t, func(t *testing.T) {
			c := newCluster(t, func(cfg *replica.Config) { cfg.Heartbeat = defaults.HeartbeatTimeout })
			restored, _, lead := replacedAndRestored(t, c)
			restored.start()
			time.Sleep(15 * time.Second)
			c.requireNoLeader()
			lead.start()
			restored.awaitNext(40)
			c.close()
		})
	}
}
