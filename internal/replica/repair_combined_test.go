package replica_test

import (
	"math/rand/v2"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/faultfs"
)

// The tests of this file combine corruption with another fault.

// I27: the only node with all records is repairing its vote, and pauses between its attempts, when the others start.
func TestARestoredNodeWaitsForARepairingVoter(t *testing.T) {
	t.Parallel()
	for delay := 11 * time.Second; delay < 17*time.Second; delay += time.Second {
		testutil.Bubble(t, func(t *testing.T) {
			c, complete, restored, lagging := clusterWithRollback(t)
			defer c.close()
			damage(t, complete, "stable", "remove", rand.New(rand.NewPCG(1, 1)))
			complete.start()
			time.Sleep(delay)
			restored.start()
			lagging.start()
			require.Equal(t, complete, c.leader(), delay)
			restored.awaitNext(40)
		})
	}
}

// I27: the only copy of 30 records has one corrupt record. No node may lead, because the other 29 are intact and an
// operator can save them.
func TestARestoredNodeElectsNoLeaderWhileTheOnlyCopyIsDamaged(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		c, complete, restored, lagging := clusterWithRollback(t)
		defer c.close()
		complete.flipAt(replica.Framed(numbered(10, 20)...), false)
		for _, n := range []*node{complete, restored, lagging} {
			n.start()
		}
		time.Sleep(10 * time.Minute)
		require.Empty(t, restored.r.View().LeaderID)
	})
}

func TestADamagedNodeReportsRecordsThatTheClusterHasLost(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		c, complete, restored, lagging := clusterWithRollback(t)
		defer c.close()
		complete.flipAt(replica.Framed(numbered(10, 20)...), false)
		restored.start()
		lagging.start()
		for i := range uint64(10) {
			c.produce([16]byte{2}, i, "another record")
		}
		complete.start()
		time.Sleep(time.Minute)
		require.ErrorContains(t, complete.stop(), "the cluster has lost records")
	})
}

func TestALostVoteIsRepairedInAClusterThatHasGrown(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		s := bootFilled(t, 10, nil)
		defer s.close()
		n, leader := s.followers()[0], s.leader()
		require.NoError(t, n.stop())
		damage(t, n, "stable", "remove", s.rng)
		for _, id := range []string{nodeID(4), nodeID(5)} {
			s.startBound(id, testCluster)
			require.NoError(t, leader.r.AddVoter(t.Context(), id))
		}
		n.start()
		n.awaitRepair()
	})
}

func TestRecreatingALostIndexReportsAFullDisk(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		var isFull atomic.Bool
		s := bootFilled(t, 100, func(cfg *replica.Config) {
			smallConfig(cfg)
			ofIndex := faultfs.All(faultfs.Is(faultfs.Create), faultfs.Name("*.off"))
			cfg.FS = faultfs.Wrap(cfg.FS, faultfs.When(func(op faultfs.Op) bool { return isFull.Load() && ofIndex(op) }, faultfs.Fail(syscall.ENOSPC)))
		})
		defer s.close()
		n := s.followers()[0]
		require.NoError(t, n.stop())
		damage(t, n, "offsets", "remove", s.rng)
		isFull.Store(true)
		n.start()
		time.Sleep(5 * time.Second)
		require.ErrorIs(t, n.stop(), syscall.ENOSPC)
		isFull.Store(false)
		n.start()
		s.check()
	})
}

func TestANodeEndsIfItCannotReplaceItsLostCheckpoints(t *testing.T) {
	t.Parallel()
	var fails atomic.Bool
	failing := func(cfg *replica.Config) {
		cfg.FS = faultfs.Wrap(cfg.FS, faultfs.When(func(op faultfs.Op) bool {
			return fails.Load() && faultfs.Name("*.ckp*")(op) && op.Kind == faultfs.Create
		},
			faultfs.Fail(syscall.EIO)))
	}
	withRetention(t, 1, replica.Retain{}, failing, func(s *retentionSim) {
		s.writeWithRetention(200)
		n := s.followers()[0]
		fails.Store(true)
		s.loseCheckpoints(n)
		time.Sleep(time.Minute)
		require.ErrorIs(s.t, n.stop(), syscall.EIO)
	})
}

// I27: the restored node knows that it is outdated, and the corrupt voter starts while the node waits for it.
func TestARestoredNodeAsksARepairingVoterThatStartsLater(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		c := boot(t, 3, nil)
		defer c.close()
		c.produce([16]byte{1}, 0, numbered(0, 5)...)
		c.awaitEqual()
		complete, rest := c.leader(), c.followers()
		restored, lagging := rest[0], rest[1]
		before := restored.fs.Kill()
		c.produce([16]byte{1}, 5, numbered(5, 10)...)
		time.Sleep(2 * time.Second) // node "lagging" learns the frontier of node "restored"
		_ = lagging.stop()
		c.produce([16]byte{1}, 10, numbered(10, 20)...)
		c.produce([16]byte{1}, 20, numbered(20, 40)...)
		_ = restored.stop()
		_ = complete.stop()
		restored.fs = before
		complete.flipAt(replica.Framed(numbered(10, 20)...), false)
		restored.start()
		lagging.start()
		time.Sleep(10 * time.Second)
		complete.start()
		require.False(t, c.hasLeaderWithin(2*time.Minute), "a node leads without acknowledged records")
	})
}

// I27: the restored node knows the repairing voter only as a non-voter.
func TestANodeFromBeforeAPromotionAsksARepairingVoter(t *testing.T) {
	t.Parallel()
	for delay := 11 * time.Second; delay < 17*time.Second; delay += time.Second {
		testutil.Bubble(t, func(t *testing.T) {
			c, restored, lagging, newVoter, restoreDisk := bootWithPromotion(t)
			defer c.close()
			_ = restored.stop()
			_ = newVoter.stop()
			restoreDisk()
			damage(t, newVoter, "stable", "remove", rand.New(rand.NewPCG(1, 1)))
			newVoter.start()
			time.Sleep(delay)
			restored.start()
			lagging.start()
			c.leader().awaitNext(40)
		})
	}
}

// I27: only gossip tells the restored node of the repairing voter.
func TestANodeFromBeforeAReplacementAsksARepairingWitness(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		c := newCluster(t, func(cfg *replica.Config) { cfg.Witnesses = func() []string { return []string{nodeID(4)} } })
		defer c.close()
		restored, newVoter, _ := replacedAndRestored(t, c)
		_ = newVoter.stop()
		damage(t, newVoter, "stable", "remove", rand.New(rand.NewPCG(1, 1)))
		newVoter.start()
		restored.start()
		require.False(t, c.hasLeaderWithin(2*time.Minute), "a node leads without acknowledged records")
	})
}

// I27: the restored node led, and stopped before a heartbeat had spread its frontier.
func TestARestoredLeaderWaitsForARepairingVoter(t *testing.T) {
	t.Parallel()
	for delay := 11 * time.Second; delay < 17*time.Second; delay += time.Second {
		testutil.Bubble(t, func(t *testing.T) {
			c := boot(t, 3, nil)
			defer c.close()
			c.produce([16]byte{1}, 0, numbered(0, 10)...)
			c.awaitEqual()
			restored, rest := c.leader(), c.followers()
			complete, lagging := rest[0], rest[1]
			_ = lagging.stop()
			before := restored.fs.Kill()
			c.produce([16]byte{1}, 10, numbered(10, 40)...)
			complete.awaitNext(40)
			_ = restored.stop()
			_ = complete.stop()
			restored.fs = before
			damage(t, complete, "stable", "remove", rand.New(rand.NewPCG(1, 1)))
			complete.start()
			time.Sleep(delay)
			restored.start()
			lagging.start()
			c.leader().awaitNext(40)
		})
	}
}

// I27: the corrupt node stopped before it had stored that the entry is committed, and both other voters lack the entry.
func TestARepairCutsNoEntryThatARestoredVoterHadAcknowledged(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		c, complete, restored, lagging := clusterWithRollback(t)
		defer c.close()
		complete.flipAt(replica.Framed(numbered(30, 40)...), false)
		for _, n := range []*node{complete, restored, lagging} {
			n.start()
		}
		require.False(t, c.hasLeaderWithin(2*time.Minute), "a node leads without acknowledged records")
	})
}
