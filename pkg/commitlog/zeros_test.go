package commitlog_test

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil/faultfs"
	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/pkg/commitlog"
)

// Most small appends overwrite zeros that the log has written ahead. Large appends write no zeros ahead. No write goes
// beyond the preallocated size.
func TestZerosAhead(t *testing.T) {
	const maxZeros, segment, appends = 64 << 10, 1 << 20, 1000
	for name, c := range map[string]struct {
		sizes         []int   // the sizes of the appends, in turn
		fresh         int     // at most this many writes reach bytes that were never written
		amplification float64 // the highest allowed ratio of bytes written to bytes of data
	}{
		"small": {[]int{4000}, appends / 12, 2},
		"large": {[]int{maxZeros / 4}, appends, 1.01},
		"mixed": {[]int{100, maxZeros}, appends, 1.01},
	} {
		t.Run(name, func(t *testing.T) {
			var fresh, written, data int
			reached := map[string]int64{}
			count := func(op faultfs.Op) bool {
				end := op.Place + int64(op.Bytes)
				require.LessOrEqual(t, end, int64(segment))
				if op.Place > 0 && end > reached[op.Path] {
					fresh, reached[op.Path] = fresh+1, end
				}
				written += op.Bytes
				return false
			}
			o := smallOptions(faultfs.Wrap(memfs.New(), faultfs.When(faultfs.All(faultfs.Is(faultfs.Write), faultfs.Name("*.free"), count), nil)))
			o.SegmentBytes, o.ZeroAheadBytes = segment, maxZeros
			l := open(t, o)
			var want []commitlog.Entry
			for i, size := range slices.Repeat(c.sizes, appends/len(c.sizes)) {
				want, data = append(want, entries(uint64(i+1), uint64(i+1), 1, size)...), data+size
				require.NoError(t, l.Append(want[i:]))
			}
			require.Greater(t, written, data)
			require.LessOrEqual(t, float64(written)/float64(data), c.amplification)
			require.LessOrEqual(t, fresh, c.fresh)
			require.NoError(t, l.Close())
			requireEntries(t, open(t, o), want)
		})
	}
}
