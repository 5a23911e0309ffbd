package commitlog_test

import (
	"fmt"
	"path"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil/faultfs"
	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/pkg/commitlog"
	"github.com/logd-io/logd/pkg/vfs"
)

// L7: Open reads a fixed part of a sealed offset file, however long that is. Of the other
// files it reads the part above the checkpoint.
func TestOpenReadsAFixedPart(t *testing.T) {
	for _, perFile := range []int{8, 64} {
		t.Run(fmt.Sprintf("%d batches a file", perFile), func(t *testing.T) {
			var read atomic.Int64
			count := faultfs.When(faultfs.All(faultfs.Is(faultfs.Read), func(op faultfs.Op) bool {
				read.Add(int64(op.Bytes))
				return false
			}), nil)
			o := smallOptions(memfs.New())
			o.FS, o.OffsetBatches = faultfs.Wrap(o.FS, count), perFile
			l, err := commitlog.Open(o)
			require.NoError(t, err)
			const files = 10
			last := uint64(files * perFile)
			es := entries(1, last, 1, 60)
			require.NoError(t, l.Append(es))
			require.NoError(t, l.Publish(batches(es, 0, 1)))
			segs := int64(l.Stats().Segments)
			require.NoError(t, l.Close())

			read.Store(0)
			o.VerifiedTo = last
			l, err = commitlog.Open(o)
			require.NoError(t, err)
			require.Equal(t, last, l.Visible())
			const each, newest, segment, others = 3 * 56, 57 * 56, 2 * 64, 8192
			require.Less(t, read.Load(), files*each+newest+segs*segment+others)
			require.NoError(t, l.Close())
		})
	}
}

// Two directories were merged, or a process has written into a directory that was mounted over its own.
func TestOpenRemovesNeitherOfTwoFirstSegments(t *testing.T) {
	fs, other := memfs.New(), memfs.New()
	for _, disk := range []vfs.FS{fs, other} {
		l := open(t, smallOptions(disk))
		require.NoError(t, l.Append(entries(1, 3, 1, 10)))
		require.NoError(t, l.Close())
	}
	name := path.Join(dir, segments(t, other)[0])
	foreign, err := vfs.ReadFile(other, name)
	require.NoError(t, err)
	require.NoError(t, vfs.WriteFileAtomic(fs, name, foreign))
	for _, allowCorruption := range []bool{false, true} {
		o := smallOptions(fs)
		o.AllowDamage = allowCorruption
		_, err = commitlog.Open(o)
		require.ErrorContains(t, err, "two segments begin at this entry")
		require.Len(t, segments(t, fs), 2)
	}
	var found []commitlog.Finding
	n, err := commitlog.Inspect(fs, dir, func(f commitlog.Finding) { found = append(found, f) })
	require.NoError(t, err)
	require.NoError(t, n.Frames(0, func(*commitlog.Frame) error { return nil }))
	require.NoError(t, n.Close())
	require.NotEmpty(t, found)
}

// Retention has given up all entries, and a power loss has undone the removal of the first segment only.
func TestOpenRemovesALastSegmentThatEndsBelowTheStart(t *testing.T) {
	fs := memfs.New()
	l := open(t, smallOptions(fs))
	require.NoError(t, l.Append(entries(1, 20, 1, 100)))
	require.NoError(t, l.SetStart(commitlog.Start{Index: 20, Term: 1}))
	require.NoError(t, l.Close())
	for _, name := range segments(t, fs)[1:] {
		require.NoError(t, fs.Remove(path.Join(dir, name)))
	}
	l = open(t, smallOptions(fs))
	require.Empty(t, segments(t, fs))
	later := entries(21, 22, 1, 100)
	require.NoError(t, l.Append(later))
	requireEntries(t, l, later)
}
