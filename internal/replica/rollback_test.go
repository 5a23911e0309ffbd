package replica_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/offline"
	"github.com/logd-io/logd/internal/replica/store/datadir"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/vfs"
)

// clusterWithRollback returns a stopped cluster of three. The node "complete" has all records. The node "restored" had
// them, but went back to an earlier disk. The node "lagging" was down while the last records were written.
func clusterWithRollback(t *testing.T) (c *cluster, complete, restored, lagging *node) {
	c = boot(t, 3, nil)
	p := [16]byte{1}
	c.produce(p, 0, numbered(0, 10)...)
	complete = c.leader()
	for _, n := range c.up() {
		n.awaitNext(10)
		if n != complete && lagging == nil {
			lagging = n
		} else if n != complete {
			restored = n
		}
	}
	_ = lagging.stop()
	before := restored.fs.Kill()
	time.Sleep(time.Second)
	for i := range 3 {
		c.produce(p, uint64(10+i*10), numbered(10+i*10, 20+i*10)...)
	}
	restored.awaitNext(40)
	_ = restored.stop()
	_ = complete.stop()
	restored.fs = before
	return c, complete, restored, lagging
}

// A node that comes back on an older disk elects no leader that lacks entries which the node had acknowledged.
// If all nodes start together and none leads yet, it waits for the one that has everything.
func TestARolledBackNodeElectsNoLeaderThatLacksItsEntries(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		c, complete, restored, lagging := clusterWithRollback(t)
		restored.start()
		lagging.start()
		time.Sleep(2 * time.Second) // the node with all records takes longer to start
		complete.start()
		require.Equal(t, complete, c.leader())
		c.requireNumbered(40)
		c.close()
	})
}

// In an older term, the node would accept the delayed entries of that term's leader.
func TestANodeStartsInNoTermBeforeThatOfItsLog(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		const name = "data/raft-state"
		c := boot(t, 3, nil)
		c.produce([16]byte{1}, 0, numbered(0, 10)...)
		c.awaitNext(10)
		n := c.followers()[0]
		older, err := vfs.ReadFile(n.fs, name)
		require.NoError(t, err)
		_ = c.leader().stop()
		c.produce([16]byte{1}, 10, numbered(10, 20)...)
		n.awaitNext(20)
		term := n.r.Stats().LastTerm
		c.close()

		require.NoError(t, vfs.WriteFileAtomic(n.fs, name, older))
		n.start()
		time.Sleep(time.Second)
		require.Equal(t, term, n.r.Stats().Term)
		c.close()
	})
}

// clusterWithKnownRollback is like clusterWithRollback, but "lagging" knows that "restored" had 40 records. It has
// these, and lacks the ten that came later.
func clusterWithKnownRollback(t *testing.T) (c *cluster, complete, restored, lagging *node) {
	c, complete, restored, lagging = clusterWithRollback(t)
	before := restored.fs.Kill()
	restored.fs = before.Kill()
	for _, n := range []*node{complete, restored, lagging} {
		n.start()
	}
	c.awaitNext(40)
	time.Sleep(5 * time.Second) // heartbeats spread the frontiers
	_ = lagging.stop()
	c.produce([16]byte{1}, 40, numbered(40, 50)...)
	c.close()
	restored.fs = before
	return c, complete, restored, lagging
}

// A node that learns that its data is old waits without limit for the voter that may have more.
func TestANodeThatDetectsItsRollbackWaitsForASilentVoter(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]func(c *cluster, restored, lagging *node){
		"both start together": func(_ *cluster, restored, lagging *node) {
			restored.start()
			lagging.start()
		},
		"the node that knows starts later": func(_ *cluster, restored, lagging *node) {
			restored.start()
			time.Sleep(time.Minute)
			lagging.start()
		},
		"after a power loss only its own disk knows": func(c *cluster, restored, lagging *node) {
			restored.start()
			lagging.start()
			time.Sleep(4 * time.Second)
			crashed := restored.fs.Crash(1)
			c.close()
			restored.fs = crashed
			restored.start()
			c.onOpen = func(_ string, r *replica.Replica) { r.ActAsVersionWithoutFrontiers() }
			lagging.start()
			c.onOpen = nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			testutil.Bubble(t, func(t *testing.T) {
				c, complete, restored, lagging := clusterWithKnownRollback(t)
				start(c, restored, lagging)
				time.Sleep(10 * time.Minute)
				c.requireNoLeader()
				require.Contains(t, restored.r.WithheldVote(), complete.id)
				require.Empty(t, lagging.r.WithheldVote())
				complete.start()
				c.awaitNext(50)
				c.requireNumbered(50)
				require.Empty(t, restored.r.WithheldVote())
				c.close()
			})
		})
	}
}

// A restored node that has caught up with a leader votes again, although a voter stays down.
func TestALeaderEndsTheWaitOfARestoredNode(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		c := boot(t, 5, nil)
		c.produce([16]byte{1}, 0, numbered(0, 10)...)
		c.awaitNext(10)
		rest := c.others(c.leader())
		restored, before := rest[0], rest[0].fs.Kill()
		c.produce([16]byte{1}, 10, numbered(10, 20)...)
		c.awaitNext(20)
		_, _ = restored.stop(), rest[1].stop()
		restored.fs = before
		restored.start()
		restored.awaitNext(20)
		_ = c.leader().stop()
		c.produce([16]byte{1}, 20, numbered(20, 30)...)
		c.close()
	})
}

func TestForceVoteGivesUpTheRecordsOfASilentVoter(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		c, complete, restored, lagging := clusterWithKnownRollback(t)
		restored.start()
		lagging.start()
		time.Sleep(time.Minute)
		_, err := lagging.r.ForceVote(t.Context())
		require.ErrorContains(t, err, "does not withhold")
		_ = lagging.stop()
		_, err = restored.r.ForceVote(t.Context())
		require.ErrorContains(t, err, "only 1 of 3 voters")
		lagging.start()
		impatient, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err = restored.r.ForceVote(impatient)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		time.Sleep(time.Minute)
		c.requireNoLeader()

		last := lagging.r.Log().Last()
		forced, err := restored.r.ForceVote(t.Context())
		require.NoError(t, err)
		require.Equal(t, replica.ForcedVote{Silent: []string{complete.id}, LastIndex: last}, forced)
		require.GreaterOrEqual(t, uint64(c.produce([16]byte{2}, 0, "after").FirstOffset), uint64(record.JumpTarget(time.Time{})), "beyond the lost records")
		_, err = restored.r.ForceVote(t.Context())
		require.ErrorContains(t, err, "has a leader")
		c.close()
	})
}

// The restored node and the silent voter have elected a leader in a term that no survivor knows. A second leader of
// that term would write other entries with the same index and term, which Raft takes for equal.
func TestForceVoteSkipsTheTermsOfASilentVoter(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		c := boot(t, 3, nil)
		complete := c.leader()
		rest := c.others(complete)
		restored, lagging := rest[0], rest[1]
		c.produce([16]byte{1}, 0, numbered(0, 10)...)
		c.awaitNext(10)
		before := restored.fs.Kill()
		c.produce([16]byte{1}, 10, numbered(10, 20)...)
		time.Sleep(5 * time.Second)
		c.close()
		complete.start()
		restored.start()
		c.produce([16]byte{1}, 20, numbered(20, 30)...)
		c.awaitNext(30)
		unknown := c.leader().r.View().Term
		c.close()

		restored.fs = before
		restored.start()
		lagging.start()
		time.Sleep(time.Minute)
		_, err := restored.r.ForceVote(t.Context())
		require.NoError(t, err)
		defer c.close()
		require.Greater(t, c.leader().r.View().Term, unknown)
	})
}

// Both survivors know of acknowledged entries that neither has. The restored one has the longer log, so the other must
// accept it as a candidate, even if both restart right after the override.
func TestForceVoteGivesUpAFrontierThatNoSurvivorReaches(t *testing.T) {
	t.Parallel()
	for _, restarts := range []bool{false, true} {
		testutil.Bubble(t, func(t *testing.T) {
			c := newCluster(t, nil)
			net := newLossyNet(c)
			c.bootSettled(3)
			complete := c.leader()
			rest := c.others(complete)
			restored, lagging := rest[0], rest[1]
			net.drop(complete, lagging, func(rpc []byte) bool { return bytes.Contains(rpc, []byte("record ")) })
			c.produce([16]byte{1}, 0, numbered(0, 10)...)
			before := restored.fs.Kill()
			c.produce([16]byte{1}, 10, numbered(10, 20)...)
			time.Sleep(2 * time.Second)
			c.close()
			restored.fs = before
			restored.start()
			lagging.start()
			time.Sleep(time.Minute)
			c.requireNoLeader()

			_, err := restored.r.ForceVote(t.Context())
			require.NoError(t, err)
			if restarts {
				crashed := restored.fs.Crash(1)
				c.close()
				restored.fs = crashed
				restored.start()
				lagging.start()
			}
			require.GreaterOrEqual(t, uint64(c.produce([16]byte{2}, 0, "after").FirstOffset), uint64(record.JumpTarget(time.Time{})), "beyond the lost records")
			c.close()
		})
	}
}

// A rolled-back node remembers across a restart that it has lost entries. The node with all records stops again before
// the rolled-back node has fetched any, and no node leads until it is back.
func TestARolledBackNodeRemembersItsLossAcrossARestart(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		c, complete, restored, lagging := clusterWithRollback(t)
		restored.start()
		complete.start()
		time.Sleep(500 * time.Millisecond) // an election takes a second at least
		_ = complete.stop()
		time.Sleep(5 * time.Second)
		_ = restored.stop()
		restored.start()
		lagging.start()
		time.Sleep(time.Minute)
		c.requireNoLeader()
		complete.start()
		require.Equal(t, complete, c.leader())
		c.close()
	})
}

// Every machine is restored, each from another moment. Records that no disk has are lost, and the cluster
// continues with the rest.
func TestAClusterContinuesAfterEveryNodeIsRestored(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		c := boot(t, 3, nil)
		p := [16]byte{1}
		var before []*memfs.FS
		for i := range 3 {
			c.produce(p, uint64(i*10), numbered(i*10, i*10+10)...)
			for _, n := range c.up() {
				n.awaitNext(uint64(i*10 + 10))
			}
			time.Sleep(time.Second)
			before = append(before, c.node(nodeID(i+1)).fs.Kill())
		}
		for i := 3; i < 6; i++ {
			c.produce(p, uint64(i*10), numbered(i*10, i*10+10)...)
			time.Sleep(time.Second) // every disk gets the frontiers of all nodes
		}
		frontiers := c.node(nodeID(1)).fs
		for i, fs := range before {
			n := c.node(nodeID(i + 1))
			_ = n.stop()
			if i == 0 { // a newer file, as a careless copy may include
				b, err := vfs.ReadFile(frontiers, "data/acknowledged")
				require.NoError(t, err)
				require.NoError(t, vfs.WriteFileAtomic(fs, "data/acknowledged", b))
			}
			n.fs = fs
		}
		for _, n := range c.nodes {
			n.start()
		}
		c.leader().awaitNext(30)
		res := c.produce([16]byte{2}, 0, "after")
		require.EqualValues(t, uint64(30), res.FirstOffset)
		c.awaitNext(31)
		c.close()
	})
}

// The cluster loses records if the only node that has them is away, and no other knows of the rollback. That node
// reports the loss, keeps the records, and does not start on its data again.
func TestANodeKeepsRecordsThatTheClusterLost(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		c, complete, restored, lagging := clusterWithRollback(t)
		restored.start()
		lagging.start()
		c.leader()
		c.produce([16]byte{2}, 0, "another")
		complete.start()
		err := <-complete.ended
		var lost *datadir.DivergenceError
		require.ErrorAs(t, err, &lost)
		require.NotZero(t, lost.Lost)
		require.ErrorContains(t, err, "the cluster has lost records")
		complete.ended <- err
		_ = complete.stop()

		_, err = replica.Open(replica.Config{ID: complete.id, FS: complete.fs, Dir: "data"})
		require.ErrorAs(t, err, &lost)
		require.ErrorContains(t, err, fmt.Sprintf("-entries %d-%d", lost.Lost, lost.Index))

		kept := 0
		o, err := offline.Open(complete.fs, ".", "data")
		require.NoError(t, err)
		require.NoError(t, o.Entries(lost.Lost, false, func(e *offline.Entry) error {
			for _, b := range e.Batches {
				kept += int(b.Count)
			}
			return nil
		}))
		require.NoError(t, o.Close())
		require.GreaterOrEqual(t, kept, 30, "the node keeps the records that the cluster lost")
		c.close()
	})
}

// Nodes of a version without frontiers can elect leaders together with nodes that have frontiers.
func TestFrontiersBesideAnOlderVersion(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		c := boot(t, 3, nil)
		p := [16]byte{1}
		for i := range 8 {
			c.produce(p, uint64(i), fmt.Sprintf("record %d", i))
			n := c.leader()
			if i%2 == 0 {
				c.onOpen = func(_ string, r *replica.Replica) { r.ActAsVersionWithoutFrontiers() }
			}
			_ = n.stop()
			c.leader()
			n.start()
			c.onOpen = nil
			n.awaitNext(uint64(i + 1))
		}
		c.close()
	})
}

// The file of frontiers is only a safeguard: the node starts even if the file is corrupt or missing.
func TestADamagedFileOfFrontiers(t *testing.T) {
	t.Parallel()
	for name, damage := range map[string]func(fsys *memfs.FS, file string) error{
		"gone":  func(fsys *memfs.FS, file string) error { return fsys.Remove(file) },
		"cut":   func(fsys *memfs.FS, file string) error { return truncate(fsys, file, 100) },
		"empty": func(fsys *memfs.FS, file string) error { return truncate(fsys, file, 0) },
		"flipped": func(fsys *memfs.FS, file string) error {
			return errors.Join(fsys.Corrupt(file, 30, 1), fsys.Corrupt(file, 16<<10+30, 1))
		},
	} {
		t.Run(name, func(t *testing.T) {
			testutil.Bubble(t, func(t *testing.T) {
				c := boot(t, 3, nil)
				c.produce([16]byte{1}, 0, "first")
				time.Sleep(2 * time.Second)
				n := c.leader()
				_ = n.stop()
				require.NoError(t, damage(n.fs, "data/acknowledged"))
				n.start()
				c.produce([16]byte{1}, 1, "second")
				n.awaitNext(2)
				c.close()
			})
		})
	}
}

func truncate(fsys *memfs.FS, name string, size int64) error {
	f, err := fsys.OpenReadWrite(name)
	if err != nil {
		return err
	}
	return errors.Join(f.Truncate(size), f.Close())
}
