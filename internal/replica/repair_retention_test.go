package replica_test

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"path"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/offline"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/faultfs"
	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/internal/wire/record"
)

// baseDamage lists the ways in which TestARepairDropsNoRetainedRecord corrupts a stopped node.
var baseDamage = map[string]func(*retentionSim, *node){
	"tail":            func(s *retentionSim, n *node) { s.damage(n, "tail") },
	"segment":         func(s *retentionSim, n *node) { s.damage(n, "sealed") },
	"base":            func(s *retentionSim, n *node) { s.removeBase(n) },
	"base and index":  func(s *retentionSim, n *node) { s.removeBase(n); s.damage(n, "offsets") },
	"base and tail":   func(s *retentionSim, n *node) { s.removeBase(n); s.damage(n, "tail") },
	"all checkpoints": func(s *retentionSim, n *node) { s.remove(n, "data/checkpoints", "") },
	"start records":   func(s *retentionSim, n *node) { s.remove(n, "data/log", "start") },
}

func (s *retentionSim) damage(n *node, kind string) {
	t := s.t.(*testing.T)
	t.Log(damage(t, n, kind, []string{"flip", "flip", "zero", "remove"}[s.rng.IntN(4)], s.rng))
}

// remove removes a node's files in dir whose names have that prefix.
func (s *retentionSim) remove(n *node, dir, prefix string) {
	names, err := n.fs.List(dir)
	require.NoError(s.t, err)
	for _, name := range names {
		if strings.HasPrefix(name, prefix) {
			require.NoError(s.t, n.fs.Remove(path.Join(dir, name)))
		}
	}
	require.NoError(s.t, n.fs.SyncDir(dir))
}

func (s *retentionSim) removeBase(n *node) {
	s.remove(n, "data/checkpoints", path.Base(files(s.t, n.fs, "checkpoint")[0]))
}

// write appends records, and waits for retention to catch up.
func (s *retentionSim) write(records int) {
	for range records {
		s.put([16]byte{1})
		synctest.Wait() // the nodes take each checkpoint that is due: a log can start only at one
	}
	time.Sleep(3 * time.Second)
}

// requireRecordsFrom checks that n has every acknowledged record at or above the given position.
func (s *retentionSim) requireRecordsFrom(n *node, lowest uint64) {
	s.eventually(func() bool { return n.r.Stats().AppliedIndex == s.leader().r.Stats().AppliedIndex }, "%s catches up", n.id)
	first, msgs := n.read()
	require.Len(s.t, msgs, len(s.acked)-int(first))
	require.LessOrEqual(s.t, first, lowest, "%s lacks retained records", n.id)
	for i, msg := range msgs {
		require.Equal(s.t, s.acked[first+uint64(i)], msg)
	}
}

// I34: a node is corrupted while it is down. Meanwhile retention advances the start of the other nodes' logs by a random
// distance and then stops, and those nodes take more checkpoints. The node must get all retained records back, and pass
// them on to a new node.
func TestARepairDropsNoRetainedRecord(t *testing.T) {
	suite.Join(t, "heavy")
	t.Parallel()
	first := simSeed(t)
	for kind, applyDamage := range baseDamage {
		for seed := first; seed < first+5; seed++ {
			t.Run(fmt.Sprint(kind, "/", seed), func(t *testing.T) {
				withRetention(t, seed, replica.Retain{}, nil, func(s *retentionSim) {
					s.rng = rand.New(rand.NewPCG(uint64(seed), uint64(len(kind))))
					s.writeWithRetention(200 + s.rng.IntN(40))
					n := s.node(nodeID(1 + s.rng.IntN(3)))
					require.NoError(s.t, n.stop())
					applyDamage(s, n)
					lowest := s.writeWithRetention(s.rng.IntN(3) * s.rng.IntN(80))
					s.write(80)
					lowest = s.repairWithCrash(n, lowest)
					s.requireRecordsFrom(n, lowest)
					s.requireRecordsFrom(s.joinUnder(n), lowest)
				})
			})
		}
	}
}

// keepUnpacked keeps the few hundred records of a test in the log, so that only retention moves its start.
func keepUnpacked(cfg *replica.Config) {
	cfg.SegmentBytes = 12 << 10
	cfg.FlushAge = time.Hour
}

// writeWithRetention appends records, deletes all but the newest hundred, and returns the lowest position.
func (s *retentionSim) writeWithRetention(records int) uint64 {
	s.write(records)
	require.NoError(s.t, s.leader().r.SetLowest(s.t.Context(), record.Position(len(s.acked)-100)))
	s.write(0)
	lowest := s.leader().retainedFrom()
	require.Positive(s.t, lowest)
	return lowest
}

// repairWithCrash starts a corrupt node, cuts its power at some moment, and waits for its repair. It returns the lowest
// position, which rises if the repair needs retention to go on.
func (s *retentionSim) repairWithCrash(n *node, lowest uint64) uint64 {
	var syncs atomic.Int32
	var crashed atomic.Pointer[memfs.FS]
	at, disk := int32(s.rng.IntN(30)), n.fs
	conf := s.conf
	s.conf = func(cfg *replica.Config) {
		conf(cfg)
		cfg.FS = faultfs.Wrap(cfg.FS, faultfs.When(faultfs.Is(faultfs.Sync, faultfs.SyncDir, faultfs.Rename), func(faultfs.Op) (int, error) {
			if syncs.Add(1) == at {
				crashed.Store(disk.Crash(uint64(at)))
			}
			return -1, nil
		}))
	}
	n.start()
	s.conf = conf
	time.Sleep(time.Second)
	if fs := crashed.Load(); fs != nil {
		_ = n.stop()
		n.fs = fs
		n.start()
	}
	for range 2 { // the node finds some corruption only after it has caught up
		n.scanForDamage()
		time.Sleep(10 * time.Second)
	}
	if strings.Count(n.r.WaitsFor(), "replace this node") >= 2 { // a base in a later term, or above the corruption, helps too
		require.LessOrEqual(s.t, n.r.Log().Start().Offset, lowest)
		for old := s.leader(); s.leader() == old; time.Sleep(time.Second) {
			_ = old.r.Transfer(s.t.Context(), "") // the loop tries again
		}
		lowest = s.writeWithRetention(200)
	}
	n.awaitRepair()
	s.awaitEqual()
	return lowest
}

func (s *retentionSim) makeLeader(n *node) {
	for s.leader() != n {
		_ = s.leader().r.Transfer(s.t.Context(), n.id) // the loop tries again
		time.Sleep(time.Second)
	}
}

// joinUnder makes n the leader, and returns a new node that n has added.
func (s *retentionSim) joinUnder(n *node) *node {
	s.makeLeader(n)
	fresh := s.startBound(nodeID(4), n.r.View().ClusterID)
	require.NoError(s.t, n.r.AddNonvoter(s.t.Context(), fresh.id))
	return fresh
}

// The others' logs start at entry 1, so the node computes its lost base from their entries.
func TestALostBaseIsComputedFromThePeersEntries(t *testing.T) {
	t.Parallel()
	rare := func(cfg *replica.Config) {
		keepUnpacked(cfg)
		if cfg.ID != nodeID(2) {
			cfg.CheckpointEntries = 1000
		}
	}
	withRetention(t, 1, replica.Retain{}, rare, func(s *retentionSim) {
		s.write(200)
		s.writeWithRetention(0)
		s.write(20)
		n := s.node(nodeID(2))
		start := n.r.Log().Start().Index
		require.Positive(s.t, start)
		require.Zero(s.t, s.node(nodeID(1)).r.Log().Start().Index)
		want, err := n.r.NewestCheckpoint(start)
		require.NoError(s.t, err)
		want.State = bufferState(s.t, want.State)
		require.NoError(s.t, n.stop())
		s.removeBase(n)
		n.start()
		s.eventually(func() bool { return n.r.Store().Damage().Base == nil }, "the base is repaired")
		got, err := n.r.NewestCheckpoint(start)
		require.NoError(s.t, err)
		got.State = bufferState(s.t, got.State)
		require.Equal(s.t, want, got)
	})
}

func TestANodeReportsALogThatStartsTooLate(t *testing.T) {
	suite.Join(t, "heavy")
	t.Parallel()
	var log testutil.Log
	logged := func(cfg *replica.Config) {
		keepUnpacked(cfg)
		cfg.Logger = hclog.New(&hclog.LoggerOptions{Output: &log})
	}
	withRetention(t, 1, replica.Retain{}, logged, func(s *retentionSim) {
		const line = "lacks records that the cluster retains"
		lowest := s.writeWithRetention(200)
		s.requireRecordsFrom(s.joinUnder(s.leader()), lowest)
		time.Sleep(5 * time.Minute)
		require.Empty(s.t, log.With(line))
		_, err := s.followers()[0].r.Store().Retain(math.MaxUint64)
		require.NoError(s.t, err)
		time.Sleep(5 * time.Minute)
		require.Len(s.t, log.With("[ERROR]", line), 1)
	})
}

// The state in memory is the last copy, so the nodes keep running and write new checkpoints from it.
func TestRunningNodesThatLoseAllCheckpointsTakeNewOnes(t *testing.T) {
	t.Parallel()
	withRetention(t, 1, replica.Retain{}, nil, func(s *retentionSim) {
		lowest := s.writeWithRetention(200)
		s.loseCheckpoints(s.up()...)
		s.write(0)
		for _, n := range s.up() {
			require.NoError(s.t, n.stop())
			require.Contains(s.t, n.offlineDoubt(), "no node could join")
			n.start()
		}
		s.write(1)
		for _, n := range s.up() {
			s.requireRecordsFrom(n, lowest)
		}
	})
}

// loseCheckpoints removes all checkpoints of running nodes, and has the nodes notice that.
func (s *retentionSim) loseCheckpoints(nodes ...*node) {
	for _, n := range nodes {
		s.remove(n, "data/checkpoints", "")
	}
	for _, n := range nodes {
		require.NoError(s.t, n.r.Store().Scrub(s.t.Context(), 0, func(context.Context, int64) error { return nil }))
	}
}

// offlineDoubt verifies a stopped node offline, and returns the Doubt field of the result.
func (n *node) offlineDoubt() string {
	o, err := offline.Open(n.fs, ".", "data")
	require.NoError(n.c.t, err)
	defer o.Close()
	v, err := o.Verify(nil)
	require.NoError(n.c.t, err)
	return v.RebuildRisk
}

func TestARepairPrefersAPeerWithAllRetainedRecords(t *testing.T) {
	t.Parallel()
	withRetention(t, 1, replica.Retain{}, keepUnpacked, func(s *retentionSim) {
		lowest := s.writeWithRetention(200)
		late, damaged := s.node(nodeID(1)), s.node(nodeID(3))
		s.makeLeader(s.node(nodeID(2)))
		s.write(40)
		require.NoError(s.t, damaged.stop())
		require.Empty(s.t, damaged.offlineDoubt())
		s.remove(damaged, "data/log", path.Base(files(s.t, damaged.fs, ".seg")[len(files(s.t, damaged.fs, ".seg"))-1]))
		s.write(80)
		_, err := late.r.Store().Retain(math.MaxUint64)
		require.NoError(s.t, err)
		damaged.start()
		damaged.awaitRepair()
		s.requireRecordsFrom(damaged, lowest)
		require.NoError(s.t, late.stop())
		require.Contains(s.t, late.offlineDoubt(), "lacks the positions")
	})
}

// I34: the node has the last copy of some records, and needs no base to start Raft.
func TestALostBaseCostsNoRecordWhileOtherDamageStopsRaft(t *testing.T) {
	t.Parallel()
	withRetention(t, 1, replica.Retain{}, keepUnpacked, func(s *retentionSim) {
		lowest := s.writeWithRetention(200)
		late, gone, n := s.node(nodeID(1)), s.node(nodeID(2)), s.node(nodeID(3))
		s.write(40)
		_, err := late.r.Store().Retain(math.MaxUint64)
		require.NoError(s.t, err)
		s.write(2)
		last, err := n.r.Log().Entry(n.r.Log().Last())
		require.NoError(s.t, err)
		require.NoError(s.t, n.stop())
		require.NoError(s.t, gone.stop())
		s.removeBase(n)
		n.flipAt(last.Data, false)
		n.start()
		s.write(1)
		s.requireRecordsFrom(n, lowest)
	})
}
