package commitlog_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/pkg/commitlog"
)

// L2: one kill interrupts a cut (TruncateSuffix), and a second kill interrupts the Open that abandons the cut. If a
// power loss brought the cut back, Open would mistake later corruption for leftovers of the cut, and drop the acknowledged
// entries after that corruption.
func TestAnAbandonedCutDoesNotComeBack(t *testing.T) {
	cutting := memfs.New()
	l := open(t, smallOptions(cutting))
	require.NoError(t, l.Append(entries(1, 3, 1, 100)))
	cutting.Record()
	require.NoError(t, l.TruncateSuffix(3))
	for i := range cutting.Ops() {
		opening := cutting.KillAt(i).Record()
		if open(t, smallOptions(opening)).Last() != 3 {
			continue
		}
		for j := range opening.Ops() + 1 {
			fs := opening.KillAt(j).Record()
			require.NoError(t, open(t, smallOptions(fs)).Append(entries(4, 4, 1, 100)))
			file, byteOffset := findFrame(t, fs.Kill(), 3)
			for every := new(memfs.Every); every.Next(); {
				corrupted := fs.CrashWith(fs.Ops(), every)
				require.NoError(t, corrupted.Corrupt(file, byteOffset+4, 1))
				_, err := commitlog.Open(smallOptions(corrupted))
				require.ErrorAs(t, err, new(*commitlog.CorruptError), "kills after %d and %d operations", i, j)
			}
		}
	}
}

// findFrame returns the file and the byte offset of an entry's frame.
func findFrame(t *testing.T, fs *memfs.FS, index uint64) (file string, byteOffset int64) {
	t.Helper()
	n, err := commitlog.Inspect(fs, dir, func(commitlog.Finding) {})
	require.NoError(t, err)
	require.NoError(t, n.Frames(0, func(f *commitlog.Frame) error {
		if f.Index == index {
			file, byteOffset = dir+"/"+f.Segment, f.Place
		}
		return nil
	}))
	require.NoError(t, n.Close())
	return file, byteOffset
}

// A kill interrupts the repair of a full segment. If the next Open finds the entry intact, it stays intact.
func TestAnUnsyncedRepairOutlivesAPowerLoss(t *testing.T) {
	repairing, want := memfs.New(), entries(1, 20, 1, 100)
	require.NoError(t, open(t, smallOptions(repairing)).Append(want))
	repairing = repairing.Kill()
	file, byteOffset := findFrame(t, repairing, 3)
	require.NoError(t, repairing.Corrupt(file, byteOffset+70, 1))
	o := smallOptions(repairing)
	o.AllowDamage = true
	l := open(t, o)
	repairing.Record()
	_, err := l.Repair(want, 20)
	require.NoError(t, err)
	for i := range repairing.Ops() {
		fs := repairing.KillAt(i).Record()
		o.FS = fs
		if open(t, o).Quarantined() {
			continue
		}
		for every := new(memfs.Every); every.Next(); {
			requireEntries(t, open(t, smallOptions(fs.CrashWith(fs.Ops(), every))), want)
		}
	}
}
