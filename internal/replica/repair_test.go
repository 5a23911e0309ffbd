package replica_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/pkg/commitlog"
)

// smallConfig configures a node so that few records make many segments and checkpoints.
func smallConfig(cfg *replica.Config) {
	cfg.Heartbeat = 300 * time.Millisecond
	cfg.CheckpointEntries = 24
	cfg.SegmentBytes, cfg.CacheBytes = 4096, 2048
}

// allEntries returns the entries of a node, each of which must be readable.
func (n *node) allEntries() (all []commitlog.Entry) {
	n.c.t.Helper()
	log := n.r.Log()
	for i := log.First(); i <= log.Last(); i++ {
		e, err := log.Entry(i)
		if i < log.First() { // packing has moved the start meanwhile
			continue
		}
		require.NoError(n.c.t, err, n.id)
		e.AppendedAt = 0
		if len(e.Data) == 0 {
			e.Data = nil
		}
		all = append(all, e)
	}
	return all
}

// requireSameEntries compares the entries that both n and another node have. Each node starts its log at a checkpoint of
// its own, which must not lie above the packed records.
func (n *node) requireSameEntries(others []commitlog.Entry) {
	n.c.t.Helper()
	require.LessOrEqual(n.c.t, n.r.Log().Start().Offset, uint64(n.r.Topics().View().LogFloor()), n.id)
	for _, e := range n.allEntries() {
		if i := slices.IndexFunc(others, func(o commitlog.Entry) bool { return o.Index == e.Index }); i >= 0 {
			require.Equal(n.c.t, others[i], e, n.id)
		}
	}
}

// isRepaired reports whether nothing is corrupt on n, and it follows or leads.
func (n *node) isRepaired() bool {
	s := n.r.Stats()
	return s.State != replica.StateIdle && s.Damaged == 0 && n.r.WaitsFor() == "" && !n.r.Store().Damage().Blocked
}

// awaitRepair waits until n is repaired.
func (n *node) awaitRepair() {
	n.c.t.Helper()
	for end := time.Now().Add(2 * testTimeout); time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
		if n.isRepaired() {
			return
		}
	}
	s := n.r.Stats()
	var ended error
	select {
	case ended = <-n.ended:
		n.ended <- ended // put it back, because n.stop reads it too
	default:
	}
	require.Fail(n.c.t, "not repaired", "%s: %s, %d damaged, waits for %q, ended with: %v", n.id, s.State, s.Damaged, n.r.WaitsFor(), ended)
}

// I23: a stopped node gets every kind of corruption in every kind of file. It starts, stays out of Raft until it is
// repaired, and ends with the same entries as the others.
func TestADamagedNodeIsRepairedFromPeers(t *testing.T) {
	suite.Join(t, "heavy")
	t.Parallel()
	seed := uint64(simSeed(t))
	for _, kind := range []string{"sealed", "tail", "offsets", "checkpoint", "all checkpoints", "stable", "durable", "start"} {
		for _, how := range []string{"flip", "zero", "truncate", "swap", "remove"} {
			t.Run(kind+"/"+how, func(t *testing.T) {
				testutil.Bubble(t, func(t *testing.T) {
					rng := rand.New(rand.NewPCG(seed, uint64(len(kind)*100+len(how))))
					c := boot(t, 3, smallConfig)
					s := newSim(c, rng)
					for range 150 {
						s.put([16]byte{1})
					}
					s.awaitEqual()
					n := s.node(nodeID(1 + rng.IntN(3)))
					_ = n.stop()
					description := damage(t, n, kind, how, rng)
					if description == "" {
						t.Skip("no such file")
					}
					t.Logf("%s: %s", n.id, description)
					for range 20 {
						s.put([16]byte{2})
					}
					n.start()
					n.scanForDamage()
					n.awaitRepair()
					for range 20 {
						s.put([16]byte{1})
					}
					s.check()
					want := s.leader().allEntries()
					for _, x := range s.ordered() {
						x.awaitRepair()
						x.requireSameEntries(want)
					}
					c.close()
				})
			})
		}
	}
}

// damage corrupts a file of one kind on a node, and returns a description.
func damage(t *testing.T, n *node, kind, how string, rng *rand.Rand) (description string) {
	var names []string
	switch kind {
	case "sealed":
		names = files(t, n.fs, ".seg")
		names = names[:max(len(names)-1, 0)] // after installing a checkpoint, a log has no segment until its next entry
	case "tail":
		names = files(t, n.fs, ".seg")
		names = names[max(len(names)-1, 0):]
	case "offsets":
		names = files(t, n.fs, ".off")
	case "checkpoint":
		names = files(t, n.fs, "checkpoint")
		names = names[max(len(names)-1, 0):]
	case "all checkpoints":
		names = files(t, n.fs, "checkpoint")
		for len(names) > 1 {
			damageFile(t, n.fs, names[0], "truncate", rng)
			names = names[1:]
		}
	case "stable":
		names = files(t, n.fs, "stable")
	case "durable", "start":
		names = []string{"data/log/" + map[string]string{"durable": "durable-end", "start": "start"}[kind]}
		if _, err := n.fs.Stat(names[0]); err != nil {
			return ""
		}
	}
	if len(names) == 0 {
		return ""
	}
	i := rng.IntN(len(names))
	switch how {
	case "swap":
		if len(names) < 2 {
			return ""
		}
		j := (i + 1) % len(names)
		return swapFiles(t, n.fs, names[i], names[j])
	case "remove":
		require.NoError(t, n.fs.Remove(names[i]))
		dir := "data/log"
		if kind == "stable" {
			dir = "data"
		} else if kind == "checkpoint" || kind == "all checkpoints" {
			dir = "data/checkpoints"
		}
		require.NoError(t, n.fs.SyncDir(dir))
		return fmt.Sprintf("removed %s", names[i])
	}
	return damageFile(t, n.fs, names[i], how, rng)
}

// scanForDamage reads all of a node's entries, as a scrub would, so that the node finds and reports any corruption.
func (n *node) scanForDamage() {
	log := n.r.Log()
	for i := log.First(); i <= log.Last(); i++ {
		_, err := log.Entry(i)
		var corrupt *commitlog.CorruptError
		require.True(n.c.t, err == nil || errors.As(err, &corrupt) || i < log.First(), "%s: entry %d: %v", n.id, i, err)
	}
	for off := log.Lowest(); off < log.Visible(); off++ {
		_, err := log.Read(off, 1)
		var corrupt *commitlog.CorruptError
		var outOfRange *commitlog.OutOfRangeError // the offset index is being recreated
		require.True(n.c.t, err == nil || errors.As(err, &corrupt) || errors.As(err, &outOfRange), "%s: offset %d: %v", n.id, off, err)
	}
}
