package raftstore_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"path"
	"strings"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/consensus/raftstore"
	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/pkg/commitlog"
	"github.com/logd-io/logd/pkg/vfs"
)

var (
	corruptionRounds = flag.Int("damage.rounds", 300, "how many rounds of damage TestEveryKindOfCorruption runs")
	corruptionSeed   = flag.Uint64("damage.seed", 1, "the random seed of TestEveryKindOfCorruption")
)

const (
	corruptFirst, corruptLast = 11, 70
	corruptTerm               = 9
)

// openAllowingCorruption opens the store in fs, even if it is corrupt.
func openAllowingCorruption(fs vfs.FS) (*raftstore.Store, error) {
	return raftstore.Open(raftstore.Options{FS: fs, Dir: "data", SegmentBytes: 2048, AllowDamage: true})
}

// intactStore returns the filesystem of an intact store that has checkpoints, a vote, and a log whose start has moved.
func intactStore(t *testing.T) *memfs.FS {
	fs := memfs.New()
	s, err := openAllowingCorruption(fs)
	require.NoError(t, err)
	for i := uint64(1); i <= corruptLast; i += 2 {
		require.NoError(t, s.StoreLogs(entries(i, i+1, 2)))
		publish(t, s, entries(i, i+1, 2))
	}
	for i := uint64(10); i <= 60; i += 10 {
		checkpoint(t, s.Snapshots(), i, i)
	}
	moved, err := s.Retain(10)
	require.NoError(t, err)
	require.True(t, moved)
	require.NoError(t, s.SetUint64([]byte("CurrentTerm"), corruptTerm))
	require.NoError(t, s.SetUint64([]byte("LastVoteTerm"), corruptTerm))
	require.NoError(t, s.Set([]byte("LastVoteCand"), []byte("b.00000002")))
	require.NoError(t, s.Close())
	s, err = openAllowingCorruption(fs) // removes the files below the start
	require.NoError(t, err)
	d := s.Damage()
	require.False(t, d.HasAny())
	require.NoError(t, s.Close())
	return fs
}

// peerEntries returns entries as a peer would send them.
func peerEntries(from, to uint64) (out []commitlog.Entry) {
	for _, e := range entries(max(from, 1), min(to, corruptLast), 2) {
		out = append(out, commitlog.Entry{Index: e.Index, Term: e.Term, Type: uint8(e.Type), AppendedAt: e.AppendedAt.UnixNano(), Data: e.Data})
	}
	return out
}

// repairStore repairs the store as a replica does with its peers' help, and reports what was corrupt.
func repairStore(t *testing.T, s *raftstore.Store, what string) (stable, base bool) {
	t.Helper()
	d := s.Damage()
	if d.Stable != nil {
		stable = true
		require.Error(t, s.RepairStable(d.TermAtLeast), what)
		require.NoError(t, s.RepairStable(corruptTerm+1), what)
		require.NoError(t, s.Damage().Stable, what)
	}
	if d.Checkpoint != nil {
		base = true
		in := raftstore.Checkpoint{Index: 25, Term: 2, Next: 25, Bytes: 25000, Config: config("a"), ConfigIndex: 1}
		require.NoError(t, s.PutCheckpoint(staged(s, in)), what)
		require.NoError(t, s.Damage().Checkpoint, what)
	}
	for range 100 {
		d = s.Damage()
		if len(d.Log) == 0 {
			break
		}
		g := d.Log[0]
		_, err := s.Repair(peerEntries(g.First, g.Last+1), corruptLast)
		require.NoError(t, err, what)
	}
	require.False(t, s.Damage().Blocked, what)
	require.Empty(t, s.Damage().Log, what)
	return stable, base
}

// requireStarts uses a store as NewRaft and the state machine do at startup, and checks that no data is missing.
func requireStarts(t *testing.T, s *raftstore.Store, stable bool, what string) {
	t.Helper()
	term, err := s.GetUint64([]byte("CurrentTerm"))
	require.NoError(t, err, what)
	if stable {
		require.Equal(t, uint64(corruptTerm+1), term, what)
		_, err = s.Get([]byte("LastVoteCand"))
		require.Error(t, err, what)
	} else {
		require.Equal(t, uint64(corruptTerm), term, what)
		cand, err := s.Get([]byte("LastVoteCand"))
		require.NoError(t, err, what)
		require.Equal(t, "b.00000002", string(cand), what)
	}
	require.True(t, s.HasCheckpoint(), what)
	metas, err := s.Snapshots().List()
	require.NoError(t, err, what)
	require.NotEmpty(t, metas, what)
	at := metas[0].Index
	_, r, err := s.Snapshots().Open(metas[0].ID)
	require.NoError(t, err, what)
	state := make([]byte, metas[0].Size)
	_, err = r.Read(state)
	require.NoError(t, err, what)
	require.Equal(t, fmt.Sprintf("state at %d", at), string(state), what)
	log := s.Log()
	require.NoError(t, log.Rewind(at), what)
	require.Equal(t, []uint64{corruptFirst, corruptLast}, []uint64{log.First(), log.Last()}, what)
	for i := at + 1; i <= corruptLast; i++ {
		var l raft.Log
		require.True(t, hasReturned(func() { err = s.GetLog(i, &l) }), "%s: entry %d", what, i)
		require.NoError(t, err, what)
		require.Equal(t, *entries(i, i, 2)[0], l, what)
		publish(t, s, entries(i, i, 2))
	}
}

// countFailedReads checks that no wrong entry is read, and returns how many reads are refused.
func countFailedReads(t *testing.T, s *raftstore.Store, what string) (bad int) {
	t.Helper()
	for i := uint64(corruptFirst); i <= corruptLast; i++ {
		want := entries(i, i, 2)[0]
		var corrupt *commitlog.CorruptError
		e, err := s.Log().Entry(i)
		if err != nil {
			require.ErrorAs(t, err, &corrupt, what)
			bad++
		} else {
			require.Equal(t, want.Data, e.Data, what)
		}
		if i > s.Log().Visible() {
			continue
		}
		b, err := s.Log().Read(i-1, 1)
		if err != nil {
			require.ErrorAs(t, err, &corrupt, what)
			bad++
			continue
		}
		require.Equal(t, i-1, b[0].FirstOffset, what)
		require.Equal(t, string(want.Data), string(b[0].Records), what)
	}
	return bad
}

// P6: any corruption to one file of a store is harmless or is found. It is never served, and a repair from the
// peers restores the store as it was.
func TestEveryKindOfCorruption(t *testing.T) {
	suite.Join(t, "heavy")
	mem := intactStore(t)
	var files []string
	for _, dir := range []string{"data", "data/log", "data/checkpoints"} {
		names, err := mem.List(dir)
		require.NoError(t, err)
		for _, n := range names {
			if info, err := mem.Stat(path.Join(dir, n)); err == nil && !info.IsDir && !strings.HasSuffix(n, ".free") && n != "lock" {
				files = append(files, path.Join(dir, n))
			}
		}
	}
	rng := rand.New(rand.NewPCG(*corruptionSeed, 3))
	seen := map[string]int{}
	for round := range *corruptionRounds {
		fs := mem.Kill()
		name := files[rng.IntN(len(files))]
		b, err := vfs.ReadFile(fs, name)
		require.NoError(t, err)
		used := len(strings.TrimRight(string(b), "\x00"))
		at := rng.IntN(min(len(b), used+64))
		if name == "data/raft-state" { // aim at the two slots, since the bytes between them are unused
			at = 4096*rng.IntN(2) + rng.IntN(120)
		}
		kind := []string{"flip", "flip", "flip", "zeros", "cut", "noise", "gone"}[rng.IntN(7)]
		end := min(len(b), at+1+rng.IntN(600))
		switch kind {
		case "flip":
			require.NoError(t, fs.Corrupt(name, int64(at), 1<<rng.IntN(8)))
		case "zeros":
			clear(b[at:end])
		case "noise":
			for i := at; i < end; i++ {
				b[i] = byte(rng.Uint32())
			}
		case "cut":
			b = b[:at]
		case "gone":
			require.NoError(t, fs.Remove(name))
		}
		if kind == "zeros" || kind == "noise" || kind == "cut" {
			require.NoError(t, vfs.WriteFileAtomic(fs, name, b))
		}
		what := fmt.Sprintf("seed %d, round %d: %s at %d of %s", *corruptionSeed, round, kind, at, name)

		s, err := openAllowingCorruption(fs)
		require.NoError(t, err, what)
		bad := countFailedReads(t, s, what)
		d := s.Damage()
		if d.HasAny() || bad > 0 {
			require.NotEqual(t, "data/log/durable-end", name, what)
			seen[kind+" "+path.Ext(strings.TrimSuffix(name, ".copy"))]++
		}
		stable, _ := repairStore(t, s, what)
		requireStarts(t, s, stable, what)
		require.Zero(t, countFailedReads(t, s, what), what)
		require.NoError(t, s.Scrub(t.Context(), 0, noPacing), what)
		require.Empty(t, s.Damage().Log, what)
		require.Empty(t, s.Damage().Offsets, what)
		require.NoError(t, s.Close(), what)

		s, err = raftstore.Open(raftstore.Options{FS: fs, Dir: "data", SegmentBytes: 2048})
		require.NoError(t, err, what)
		requireStarts(t, s, stable, what)
		require.Zero(t, countFailedReads(t, s, what), what)
		require.NoError(t, s.Close(), what)
	}
	t.Log(seen)
	votes := 0
	for _, kind := range []string{"flip", "zeros", "cut", "noise", "gone"} {
		require.NotZero(t, seen[kind+" .seg"])
		votes += seen[kind+" "]
	}
	require.NotZero(t, votes, "damage to the term and vote")
}

// The checkpoints were restored from an earlier time, and the log was not. It starts above all of them, so
// Raft could restore nothing.
func TestCheckpointsOlderThanTheLogAreCorruption(t *testing.T) {
	fs := memfs.New()
	s := open(t, fs, nil)
	require.NoError(t, s.StoreLogs(entries(1, 20, 2)))
	publish(t, s, entries(1, 20, 2))
	checkpoint(t, s.Snapshots(), 5, 5)
	old := fmt.Sprintf("data/checkpoints/%020d-%d.ckp", 5, 2)
	kept, err := vfs.ReadFile(fs, old)
	require.NoError(t, err)
	checkpoint(t, s.Snapshots(), 15, 15)
	moved, err := s.Retain(16)
	require.NoError(t, err)
	require.True(t, moved)
	require.NoError(t, s.Close())

	names, err := fs.List("data/checkpoints")
	require.NoError(t, err)
	for _, n := range names {
		require.NoError(t, fs.Remove("data/checkpoints/"+n))
	}
	require.NoError(t, vfs.WriteFileAtomic(fs, old, kept))
	_, err = raftstore.Open(raftstore.Options{FS: fs, Dir: "data"})
	var corrupt *raftstore.CorruptError
	require.ErrorAs(t, err, &corrupt)

	s, err = raftstore.Open(raftstore.Options{FS: fs, Dir: "data", AllowDamage: true})
	require.NoError(t, err)
	require.Error(t, s.Damage().Checkpoint, "the store needs a checkpoint from a peer")
	require.NoError(t, s.Close())
}
