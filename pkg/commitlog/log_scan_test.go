package commitlog_test

import (
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil/faultfs"
	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/pkg/commitlog"
)

func TestScansReachDownToTheStart(t *testing.T) {
	l, stored := open(t, smallOptions(memfs.New())), entries(1, 20, 1, 100)
	require.NoError(t, l.Append(stored))
	var published []commitlog.Applied
	for off := uint64(0); off < 20; off += 2 { // every second entry has two records
		published = append(published, commitlog.Applied{FirstOffset: off, Count: 2, Index: off + 2, Pos: 10, Len: 50})
	}
	require.NoError(t, l.Publish(published))
	require.NoError(t, l.SetStart(commitlog.Start{Index: 4, Term: 1, Offset: 4}))
	l.SetLowest(12)
	room := func(n int) []byte { return make([]byte, n) }
	for off := range uint64(21) {
		batches, err := l.Batches(nil, off, 1)
		whole, wholeErr := l.ReadEntries(off, 1, room)
		if off < 4 || off == 20 {
			require.ErrorAs(t, err, new(*commitlog.OutOfRangeError))
			require.ErrorAs(t, wholeErr, new(*commitlog.OutOfRangeError))
			continue
		}
		require.Equal(t, published[off/2:][:1], batches)
		require.NoError(t, wholeErr)
		require.Equal(t, stored[batches[0].Index-1].Data, whole[0].Records)
		_, err = l.Read(off, 1)
		require.Equal(t, off < 12, err != nil, "other reads begin at Lowest")
	}
	batches, err := l.Batches(nil, 5, 149)
	require.NoError(t, err)
	require.Equal(t, published[2:4], batches)
	for index, want := range map[uint64]uint64{1: 12, 14: 12, 15: 14, 16: 14, 20: 18, 21: 20} {
		require.Equal(t, want, l.OffsetOfEntry(index), "entry %d", index)
	}
}

func TestEndSegmentRollsOnceAndSurvivesEveryCrash(t *testing.T) {
	fs, want := memfs.NewRecording(), entries(1, 4, 1, 10)
	l := open(t, smallOptions(fs))
	require.NoError(t, l.Append(want[:1]))
	before := fs.Ops()
	l.EndSegment(1)
	require.NoError(t, l.Append(want[1:3]))
	require.NoError(t, l.Append(want[3:]))
	require.Equal(t, []uint64{1, 2}, l.SegmentStarts())
	for op := before; op <= fs.Ops(); op++ {
		for seed := range uint64(8) {
			recovered := open(t, smallOptions(fs.CrashAt(op, seed)))
			require.Positive(t, recovered.Last())
			require.NoError(t, recovered.Append(want[recovered.Last():]))
			requireEntries(t, recovered, want)
		}
	}
	require.NoError(t, l.SetStart(commitlog.Start{Index: 2, Term: 1}))
	require.Equal(t, []uint64{2}, l.SegmentStarts())
}

func TestEndSegmentWaitsForSpace(t *testing.T) {
	var lacksInodes faultfs.Switch
	disk, err := faultfs.NewQuota(memfs.New(), dir, 1<<20)
	require.NoError(t, err)
	l := open(t, smallOptions(faultfs.Wrap(disk, faultfs.When(faultfs.All(lacksInodes.On, faultfs.Is(faultfs.Create)), faultfs.Fail(syscall.ENOSPC)))))
	want := entries(1, 4, 1, 10)
	for i, change := range []func(){
		func() { l.EndSegment(1) },
		func() { disk.Outside(1 << 20) },
		func() { disk.Outside(0); lacksInodes.Set(true) },
		func() { lacksInodes.Set(false) },
	} {
		change()
		require.NoError(t, l.Append(want[i:i+1]))
	}
	require.Equal(t, []uint64{1, 4}, l.SegmentStarts())
	requireEntries(t, l, want)
}
