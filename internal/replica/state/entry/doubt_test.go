package entry_test

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
)

// offsetsIn returns the offsets of a doubt that lie below an end.
func offsetsIn(d entry.DoubtSet, end record.Offset) (offsets []record.Offset) {
	for offset := range end {
		if d.Has(offset) {
			offsets = append(offsets, offset)
		}
	}
	return offsets
}

func TestADoubtHasExactlyItsOffsets(t *testing.T) {
	const end = 200
	random := rand.New(rand.NewPCG(1, 2))
	for range 200 {
		var d entry.DoubtSet
		var want []record.Offset
		for range 1 + random.IntN(4) {
			var offsets []record.Offset
			for range random.IntN(20) {
				offsets = append(offsets, record.Offset(random.IntN(end)))
			}
			allBefore := record.Offset(random.IntN(2) * random.IntN(end/4))
			d = d.Union(entry.DoubtAt(offsets, allBefore, entry.MaxDoubtRanges))
			want = slices.Concat(want, offsets, offsetsIn(entry.DoubtSet{Before: allBefore}, end))
		}
		slices.Sort(want)
		require.ElementsMatch(t, slices.Compact(want), offsetsIn(d, end))
		require.Equal(t, d, d.Union(d))
	}
}

func TestADoubtWithTooManyRangesClosesItsSmallestGaps(t *testing.T) {
	d := entry.DoubtAt([]record.Offset{20, 3, 5, 11, 14}, 0, 3)
	require.Equal(t, []record.Offset{3, 4, 5, 11, 12, 13, 14, 20}, offsetsIn(d, 30))

	d = entry.DoubtSet{}
	for i := range record.Offset(2 * entry.MaxDoubtRanges) {
		d = d.Union(entry.DoubtAt([]record.Offset{10 * i}, 0, 1))
	}
	require.LessOrEqual(t, len(d.Only), 3*entry.MaxDoubtRanges)
	for i := range record.Offset(2 * entry.MaxDoubtRanges) {
		require.True(t, d.Has(10*i))
	}
}

// Nodes of format 4 would refuse a checkpoint with a list.
func TestADoubtOfAllOlderOffsetsNeedsNoList(t *testing.T) {
	require.Equal(t, entry.DoubtSet{Before: 9}, entry.DoubtSet{Before: 4}.Union(entry.DoubtSet{Before: 9}))
	require.Equal(t, entry.DoubtSet{Before: 9}, entry.DoubtAt([]record.Offset{2, 7}, 0, 9).Union(entry.DoubtSet{Before: 9}))
	require.Zero(t, entry.DoubtSet{}.Union(entry.DoubtSet{}))
}

func FuzzDoubt(f *testing.F) {
	f.Add(uint8(30), "\x03\x01\x04\x02")
	f.Add(uint8(30), "\x03\x01\xff")
	f.Fuzz(func(t *testing.T, before uint8, only string) {
		d := entry.DoubtSet{Before: record.Offset(before), Only: entry.DoubtRanges(only)}
		require.Equal(t, offsetsIn(d, 300), offsetsIn(d.Union(entry.DoubtSet{}), 300))
	})
}
