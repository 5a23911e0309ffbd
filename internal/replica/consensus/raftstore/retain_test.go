package raftstore_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/consensus/raftstore"
	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/pkg/vfs"
)

// Retention meets a checkpoint that was corrupt after it was written. The log begins at an older one instead,
// and the node keeps running.
func TestRetentionSkipsACorruptedCheckpoint(t *testing.T) {
	for at, size := int64(0), int64(1); at < size; at++ {
		t.Run(fmt.Sprint("byte ", at), func(t *testing.T) { size = retainPastCorruption(t, at) })
	}
}

// retainPastCorruption flips a bit in one byte of a checkpoint, and checks that retention does not start the log there.
// It returns the size of the checkpoint.
func retainPastCorruption(t *testing.T, at int64) int64 {
	t.Helper()
	fs := memfs.New()
	var fatal error
	s := open(t, fs, func(err error) { fatal = err })
	fillWithCheckpoints(t, s)
	name := fmt.Sprintf("data/checkpoints/%020d-%d.ckp", 10, 2)
	info, err := fs.Stat(name)
	require.NoError(t, err)
	require.NoError(t, fs.Corrupt(name, at, 1))

	var moved bool
	require.True(t, hasReturned(func() { moved, err = s.Retain(12) }), "Retain returns")
	require.NoError(t, err)
	require.True(t, moved)
	require.NoError(t, fatal)
	require.Equal(t, uint64(6), s.Log().First())
	require.NoError(t, s.Close())

	s = open(t, fs, nil)
	require.Equal(t, uint64(6), s.Log().First())
	require.True(t, hasReturned(func() { moved, err = s.Retain(16) }))
	require.NoError(t, err)
	require.Equal(t, uint64(16), s.Log().First())
	require.NoError(t, s.Close())
	return info.Size
}

// One or both copies of the checkpoint at the log's start are corrupt, whichever of them Open has read. One
// corrupt copy is rewritten from the other. If both are corrupt, the checkpoint is not used any more. The
// node keeps running.
func TestRetentionRepairsTheCheckpointAtTheStart(t *testing.T) {
	name := fmt.Sprintf("data/checkpoints/%020d-%d.ckp", 5, 2)
	for _, reopened := range []bool{false, true} {
		for _, corrupted := range [][]string{{name}, {name + ".copy"}, {name, name + ".copy"}} {
			what := fmt.Sprint(reopened, corrupted)
			fs := memfs.New()
			var fatal error
			s := open(t, fs, func(err error) { fatal = err })
			fillWithCheckpoints(t, s)
			moved, err := s.Retain(6)
			require.NoError(t, err)
			require.True(t, moved)
			want, err := vfs.ReadFile(fs, name)
			require.NoError(t, err)
			if reopened { // Open reads the copy, and restores the original from it
				require.NoError(t, s.Close())
				require.NoError(t, fs.Corrupt(name, 9, 1))
				s = open(t, fs, func(err error) { fatal = err })
			}
			for _, n := range corrupted {
				require.NoError(t, fs.Corrupt(n, int64(len(want)-1), 1))
			}
			if len(corrupted) == 1 {
				require.Equal(t, []uint64{15, 10, 5}, indexes(t, s.Snapshots()), what)
			}
			require.True(t, hasReturned(func() { moved, err = s.Retain(6) }), what)
			require.NoError(t, err, what)
			require.False(t, moved, what)
			require.NoError(t, fatal, what)
			if len(corrupted) == 1 {
				require.Equal(t, []uint64{15, 10, 5}, indexes(t, s.Snapshots()), what)
				for _, n := range []string{name, name + ".copy"} {
					got, err := vfs.ReadFile(fs, n)
					require.NoError(t, err, what)
					require.Equal(t, want, got, what)
				}
			} else {
				require.Equal(t, []uint64{15, 10}, indexes(t, s.Snapshots()), what)
				require.NotEmpty(t, s.Damage().Checkpoints, what)
			}
			require.True(t, hasReturned(func() { moved, err = s.Retain(11) }), what)
			require.NoError(t, err, what)
			require.Equal(t, uint64(11), s.Log().First(), what)
			require.NoError(t, s.Close(), what)
		}
	}
}

// fillWithCheckpoints gives s twenty published entries of term 2, with checkpoints at 5, 10 and 15.
func fillWithCheckpoints(t *testing.T, s *raftstore.Store) {
	t.Helper()
	require.NoError(t, s.StoreLogs(entries(1, 20, 2)))
	publish(t, s, entries(1, 20, 2))
	for _, index := range []uint64{5, 10, 15} {
		checkpoint(t, s.Snapshots(), index, index)
	}
}
