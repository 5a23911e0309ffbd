package raftstore_test

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/consensus/raftstore"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/faultfs"
	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/vfs"
)

// staged returns an unpublished checkpoint with the state that the function indexes expects.
func staged(s *raftstore.Store, c raftstore.Checkpoint) *raftstore.Sink {
	k := s.NewSink(c, nil)
	fmt.Fprintf(k, "state at %d", c.Index)
	return k
}

// openInPieces opens a store for which the result of largeState is large.
func openInPieces(t testing.TB, fs vfs.FS) *raftstore.Store {
	s, err := raftstore.Open(raftstore.Options{FS: fs, Dir: "data", SegmentBytes: 1 << 16, CheckpointPieceBytes: 1000})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.Close()) })
	return s
}

func largeState(index uint64) []byte {
	b := make([]byte, 3500)
	_, _ = rand.NewChaCha8([32]byte{byte(index)}).Read(b)
	return b
}

func at(index uint64) raftstore.Checkpoint {
	return raftstore.Checkpoint{Index: index, Term: 2, Next: record.Position(index), Bytes: index * 1000, Config: config("a"), ConfigIndex: 1}
}

func takeLarge(s *raftstore.Store, index uint64) error {
	k := s.NewSink(at(index), nil)
	_, _ = k.Write(largeState(index)) // Close must report a failure too
	return k.Close()
}

// largeStore has 100 entries, and a large checkpoint at the fifth.
func largeStore(t testing.TB, fs vfs.FS) *raftstore.Store {
	s := openInPieces(t, fs)
	require.NoError(t, s.StoreLogs(entries(1, 100, 2)))
	publish(t, s, entries(1, 100, 2))
	require.NoError(t, takeLarge(s, 5))
	return s
}

// newestLarge checks the newest checkpoint's state, and returns its index.
func newestLarge(t testing.TB, s *raftstore.Store) uint64 {
	c, state, err := s.OpenCheckpoint(math.MaxUint64)
	require.NoError(t, err)
	defer state.Close()
	b, err := io.ReadAll(state)
	require.NoError(t, err)
	require.Equal(t, largeState(c.Index), b)
	require.Equal(t, at(c.Index), c)
	return c.Index
}

func requireNoTemps(t testing.TB, fs vfs.FS) {
	names, err := fs.List("data/checkpoints")
	require.NoError(t, err)
	require.NotContains(t, strings.Join(names, " "), vfs.TempSuffix)
}

// largeWrites has each way to publish a checkpoint, and the log's range afterwards.
var largeWrites = map[string]struct {
	index, first, last uint64
	publish            func(*raftstore.Store, *raftstore.Sink) error
}{
	"take":    {50, 1, 100, func(_ *raftstore.Store, k *raftstore.Sink) error { return k.Close() }},
	"put":     {50, 1, 100, (*raftstore.Store).PutCheckpoint},
	"move":    {50, 51, 100, (*raftstore.Store).MoveStart},
	"install": {150, 151, 150, (*raftstore.Store).Install},
}

func TestALargeCheckpointSurvivesACrashAnywhere(t *testing.T) {
	for name, w := range largeWrites {
		t.Run(name, func(t *testing.T) {
			mem := memfs.New()
			s := largeStore(t, mem)
			mem.Record()
			k := s.NewSink(at(w.index), nil)
			_, err := k.Write(largeState(w.index))
			require.NoError(t, cmp.Or(err, w.publish(s, k)))
			for n := range mem.Ops() + 1 {
				for seed := range uint64(4) {
					crashed := mem.CrashAt(n, seed)
					c := openInPieces(t, crashed)
					allowed := [][3]uint64{{w.index, w.first, w.last}}
					if n < mem.Ops() {
						allowed = append(allowed, [3]uint64{5, 1, 100}, [3]uint64{50, 1, 100})
					}
					require.Contains(t, allowed, [3]uint64{newestLarge(t, c), c.Log().First(), c.Log().Last()}, "operation %d", n)
					requireNoTemps(t, crashed)
				}
			}
		})
	}
}

// The disk is full from the nth operation on. Without new space, the log keeps its entries unless the checkpoint is in
// place. With new space, the same sink succeeds.
func TestALargeCheckpointSurvivesAFullDiskAnywhere(t *testing.T) {
	for name, w := range largeWrites {
		for _, getsSpace := range []bool{false, true} {
			if getsSpace && name == "take" {
				continue // Raft begins a new sink
			}
			for n, isHit := int64(1), true; isHit; n++ {
				isHit = false
				var full faultfs.Switch
				mem := memfs.New()
				needsSpace := faultfs.All(full.On, faultfs.Name("*.tmp"), faultfs.Is(faultfs.Create, faultfs.Write, faultfs.Sync, faultfs.Rename), faultfs.From(n))
				s := largeStore(t, faultfs.Wrap(mem, faultfs.When(needsSpace, func(faultfs.Op) (int, error) { isHit = true; return 7, syscall.ENOSPC })))
				withSpace := func(write func() error) error {
					if err := write(); !vfs.IsFull(err) || !getsSpace {
						return err
					}
					full.Set(false)
					return write()
				}
				full.Set(true)
				k := s.NewSink(at(w.index), withSpace)
				var err error
				require.True(t, hasReturned(func() {
					_, _ = k.Write(largeState(w.index))
					err = withSpace(func() error { return w.publish(s, k) })
				}), "%s, operation %d", name, n)
				k.Discard()
				requireNoTemps(t, mem)
				allowed := [][3]uint64{{w.index, w.first, w.last}}
				if err != nil {
					require.True(t, vfs.IsFull(err) && !getsSpace, "%s, operation %d: %v", name, n, err)
					allowed = [][3]uint64{{5, 1, 100}, {50, 1, 100}, {50, 51, 100}}
				}
				c := openInPieces(t, mem.Crash(uint64(n)))
				require.Contains(t, allowed, [3]uint64{newestLarge(t, c), c.Log().First(), c.Log().Last()}, "%s, operation %d", name, n)
				require.True(t, isHit || n > 8, "the checkpoint takes several writes")
			}
		}
	}
}

func TestALargeCheckpointIsVerifiedOnceAndWhenItIsRead(t *testing.T) {
	mem, reads := memfs.New(), 0
	s := largeStore(t, faultfs.Wrap(mem, faultfs.When(faultfs.All(faultfs.Is(faultfs.Read), faultfs.Name("*.copy")), func(faultfs.Op) (int, error) { reads++; return -1, nil })))
	for range 3 {
		reads = 0
		_, err := s.Retain(5)
		require.NoError(t, err)
	}
	require.Zero(t, reads, "retention does not verify the copy each time")
	newestLarge(t, s)

	names := checkpointFiles(t, mem)
	require.NoError(t, mem.Corrupt(names[0], 2000, 1))
	_, state, err := s.OpenCheckpoint(5)
	require.NoError(t, err)
	_, err = io.ReadFull(state, largeState(5))
	require.ErrorContains(t, err, "does not verify")
	require.NoError(t, state.Close())
	newestLarge(t, s) // from the copy

	_, err = s.Retain(5) // restores the file
	require.NoError(t, err)
	require.NoError(t, mem.Remove(names[1]))
	newestLarge(t, s)
}

func TestLargeCheckpointsWithSwappedNames(t *testing.T) {
	mem := memfs.New()
	require.NoError(t, takeLarge(largeStore(t, mem), 6))
	mem = mem.Kill()
	names := checkpointFiles(t, mem)
	require.NoError(t, cmp.Or(mem.Rename(names[0], "data/checkpoints/x"), mem.Rename(names[1], names[0]), mem.Rename("data/checkpoints/x", names[1])))
	s := openInPieces(t, mem)
	require.EqualValues(t, 6, newestLarge(t, s))
	require.NoError(t, mem.Corrupt(names[1], 2000, 1))
	s.RecheckCheckpoints()
	require.EqualValues(t, 5, newestLarge(t, s))
}

func TestLargeCheckpointsDoNotOutweighTheLog(t *testing.T) {
	mem := memfs.New()
	s := largeStore(t, mem)
	for index := uint64(6); index <= 100; index++ {
		require.NoError(t, takeLarge(s, index))
		between := len(checkpointFiles(t, mem)) - 3
		require.LessOrEqual(t, between*len(largeState(index)), int(at(index).Bytes/2))
	}
	require.Greater(t, len(checkpointFiles(t, mem)), 10, "retention has checkpoints to start the log at")
}

func TestALargeCheckpointIsNeverInMemory(t *testing.T) {
	const pieces = 32
	piece := bytes.Repeat([]byte{1}, 1<<20)
	s, err := raftstore.Open(raftstore.Options{FS: vfs.OS{}, Dir: t.TempDir(), SegmentBytes: 1 << 16, CheckpointPieceBytes: len(piece)})
	require.NoError(t, err)
	defer s.Close()
	read := func(r io.Reader) error {
		n, err := io.Copy(io.Discard, r)
		require.EqualValues(t, pieces*len(piece), n)
		return err
	}
	used := testutil.Allocated(func() {
		k := s.NewSink(at(5), nil)
		for range pieces {
			_, _ = k.Write(piece)
		}
		require.NoError(t, cmp.Or(k.ReadState(read), s.Install(k)))
		_, state, err := s.OpenCheckpoint(5)
		require.NoError(t, err)
		require.NoError(t, cmp.Or(read(state), state.Close()))
	})
	require.Less(t, used, uint64(pieces*len(piece)/2))
}

func TestDroppingSpareCheckpointsKeepsTheOldestAndTheNewest(t *testing.T) {
	mem := memfs.New()
	s := largeStore(t, mem)
	for _, index := range []uint64{30, 60, 90} {
		require.NoError(t, takeLarge(s, index))
	}
	s.DropSpareCheckpoints()
	s = openInPieces(t, mem.Kill())
	older, _, err := s.Checkpoint(89)
	require.NoError(t, err)
	require.Equal(t, []uint64{5, 90}, []uint64{older.Index, newestLarge(t, s)})
}
