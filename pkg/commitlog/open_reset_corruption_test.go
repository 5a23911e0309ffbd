package commitlog_test

import (
	"path"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil/memfs"
)

// A repair installs a checkpoint over a corrupt log that contradicts it, and a crash can come before the Reset.
func TestOpenFinishesTheResetOfADeposedLeadersCorruptedLog(t *testing.T) {
	intact := memfs.New()
	require.NoError(t, open(t, smallOptions(intact)).Append(entries(1, 80, resetTo.Term+1, 100)))
	for name, corruption := range map[string]func(*memfs.FS, string) error{
		"removed":  (*memfs.FS).Remove,
		"headless": func(fs *memfs.FS, p string) error { return fs.Corrupt(p, 20, 1) },
	} {
		t.Run(name, func(t *testing.T) {
			for _, segment := range segments(t, intact) {
				fs := intact.Kill()
				require.NoError(t, corruption(fs, path.Join(dir, segment)))
				l := open(t, afterReset(fs))
				require.Equal(t, resetTo.Index, l.Last(), segment)
				require.False(t, l.Quarantined(), segment)
				require.Empty(t, segments(t, fs), segment)
			}
		})
	}
}

// The start record that Open writes leaves few ids for the segments that a repair puts back.
func TestManyLostSegmentsAreRepairedWithoutTheStartRecord(t *testing.T) {
	for _, kept := range []int{0, 1} {
		later := entries(51, 650, 4, 100)
		fs, _ := withoutStart(t, later)
		names := segments(t, fs)
		for _, name := range names[:len(names)-kept] {
			require.NoError(t, fs.Remove(path.Join(dir, name)))
		}
		l := open(t, afterReset(fs))
		_, err := l.Repair(later, 650)
		require.NoError(t, err)
		require.NoError(t, l.Close())
		requireEntries(t, open(t, afterReset(fs)), later)
	}
}
