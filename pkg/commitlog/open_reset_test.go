package commitlog_test

import (
	"fmt"
	"path"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/pkg/commitlog"
	"github.com/logd-io/logd/pkg/vfs"
)

var resetTo = commitlog.Start{Index: 50, Term: 3, Offset: 70}

// afterReset returns the options of a node whose newest checkpoint is the installed one at resetTo.
func afterReset(fs vfs.FS) commitlog.Options {
	o := smallOptions(fs)
	o.Reset, o.VerifiedTo, o.AllowDamage = &resetTo, resetTo.Index, true
	return o
}

// withoutStart resets a log, appends the given entries, and removes both start records. It returns the resulting
// filesystem, and a copy from before the reset.
func withoutStart(t *testing.T, later []commitlog.Entry) (fs, before *memfs.FS) {
	fs = memfs.New()
	l := open(t, smallOptions(fs))
	require.NoError(t, l.Append(entries(1, 10, 1, 100)))
	before = fs.Kill()
	require.NoError(t, l.Reset(resetTo))
	require.NoError(t, l.Append(later))
	require.NoError(t, l.Close())
	require.NoError(t, fs.Remove(path.Join(dir, "start")))
	require.NoError(t, fs.Remove(path.Join(dir, "start.copy")))
	return fs, before
}

// L2: a finished Reset is not repeated, whatever the terms of the later entries are.
func TestEntriesAfterAResetOutliveTheStartRecordAndTheFirstSegment(t *testing.T) {
	for name, corruption := range map[string]func(*memfs.FS, string) error{
		"removed":  (*memfs.FS).Remove,
		"headless": func(fs *memfs.FS, p string) error { return fs.Corrupt(p, 20, 1) },
		"empty":    func(fs *memfs.FS, p string) error { return vfs.WriteFileAtomic(fs, p, nil) },
	} {
		for _, c := range []struct{ last, term uint64 }{{52, 3}, {52, 4}, {80, 3}, {80, 4}} {
			t.Run(fmt.Sprintf("%s, to entry %d of term %d", name, c.last, c.term), func(t *testing.T) {
				later := entries(51, c.last, c.term, 100)
				fs, _ := withoutStart(t, later)
				require.NoError(t, corruption(fs, path.Join(dir, segments(t, fs)[0])))
				want := segments(t, fs)
				require.NoError(t, open(t, afterReset(fs)).Close())
				require.Equal(t, want, segments(t, fs))
				l := open(t, afterReset(fs))
				require.Equal(t, c.last, l.Last())
				_, err := l.Repair(later, c.last)
				require.NoError(t, err)
				require.False(t, l.Quarantined())
				require.NoError(t, l.Close())
				requireEntries(t, open(t, afterReset(fs)), later)
			})
		}
	}
}

func TestOpenRefusesSegmentsThatMayBeFromBeforeOrAfterAReset(t *testing.T) {
	fs, before := withoutStart(t, entries(51, 80, 4, 100))
	require.NoError(t, fs.Remove(path.Join(dir, segments(t, fs)[0])))
	for _, name := range segments(t, before) {
		b, err := vfs.ReadFile(before, path.Join(dir, name))
		require.NoError(t, err)
		require.NoError(t, vfs.WriteFileAtomic(fs, path.Join(dir, name), b))
	}
	want := segments(t, fs)
	_, err := commitlog.Open(afterReset(fs))
	var corrupt *commitlog.CorruptError
	require.ErrorAs(t, err, &corrupt)
	require.Equal(t, want, segments(t, fs))
}

// The entries of a deposed leader can have a lower or a higher term than the checkpoint that replaces them.
func TestOpenFinishesTheResetOfALongerLog(t *testing.T) {
	for _, term := range []uint64{2, 4} {
		for _, step := range []uint64{5, 80} { // 5: a segment begins right after the checkpoint
			fs := memfs.New()
			for i := uint64(0); i < 80; i += step {
				l := open(t, smallOptions(fs))
				require.NoError(t, l.Append(entries(i+1, i+step+1, term, 100)))
				require.NoError(t, l.TruncateSuffix(i+step+1))
				require.NoError(t, l.Close())
			}
			l := open(t, afterReset(fs))
			require.Equal(t, resetTo.Index, l.Last())
			require.False(t, l.Quarantined())
			require.Empty(t, segments(t, fs))
		}
	}
}
