package entry

import (
	"cmp"
	"encoding/binary"
	"iter"
	"slices"

	"github.com/logd-io/logd/internal/wire/record"
)

// MaxDoubtRanges bounds what a partition stores about its doubtful values to a few KiB.
const MaxDoubtRanges = 1024

// DoubtSet is a set of offsets in one partition, at which values are doubtful. It may have too many offsets, which only refuses
// more reads, but never too few. So whoever cannot store Only, as a backup cannot, keeps just Before. The zero value is empty.
type DoubtSet struct {
	Before record.Offset // it has no offset from here on
	Only   DoubtRanges   // if not empty, it has only these offsets. Otherwise it has all below Before
}

// DoubtRanges has two uvarints for each range: its distance from the end of the last one, and its length. It is a string, so
// that the rows which have it stay comparable and immutable.
type DoubtRanges string

// offsetRange is the offsets [from, to).
type offsetRange struct{ from, to record.Offset }

// DoubtAt returns a doubt that has the given offsets, and all below another one. It has at most maxRanges ranges.
func DoubtAt(offsets []record.Offset, allBefore record.Offset, maxRanges int) DoubtSet {
	ranges := []offsetRange{{0, allBefore}}
	for _, offset := range offsets {
		ranges = append(ranges, offsetRange{offset, offset + 1})
	}
	return doubtOf(ranges, maxRanges)
}

// Has reports whether the value at an offset is doubtful.
func (d DoubtSet) Has(offset record.Offset) bool {
	if offset >= d.Before {
		return false
	}
	for r := range d.ranges() {
		if offset < r.to {
			return offset >= r.from
		}
	}
	return false
}

// Union returns a doubt that has the offsets of both. The state machine calls it, so its result is part of format 5.
func (d DoubtSet) Union(other DoubtSet) DoubtSet {
	return doubtOf(slices.AppendSeq(slices.Collect(d.ranges()), other.ranges()), MaxDoubtRanges)
}

// RangeCount returns the number of ranges in d. If that is below the limit of DoubtAt or Union, those have added no offsets.
func (d DoubtSet) RangeCount() int { return len(slices.Collect(d.ranges())) }

// ranges yields the offsets in ascending order.
func (d DoubtSet) ranges() iter.Seq[offsetRange] {
	return func(yield func(offsetRange) bool) {
		if d.Only == "" {
			yield(offsetRange{0, d.Before})
			return
		}
		var end record.Offset
		for rest := []byte(d.Only); len(rest) > 0 && end < d.Before; {
			gap, gapSize := binary.Uvarint(rest)
			length, lengthSize := binary.Uvarint(rest[max(gapSize, 0):])
			if gapSize <= 0 || lengthSize <= 0 {
				yield(offsetRange{end, d.Before}) // what cannot be read stays in doubt
				return
			}
			rest = rest[gapSize+lengthSize:]
			from := end + min(record.Offset(gap), d.Before-end)
			end = from + min(record.Offset(length), d.Before-from)
			if !yield(offsetRange{from, end}) {
				return
			}
		}
	}
}

// doubtOf takes ranges in any order, which may overlap or be empty.
func doubtOf(ranges []offsetRange, maxRanges int) DoubtSet {
	slices.SortFunc(ranges, func(a, b offsetRange) int { return cmp.Compare(a.from, b.from) })
	var disjoint []offsetRange
	for _, r := range ranges {
		switch last := len(disjoint) - 1; {
		case r.from == r.to:
		case last >= 0 && r.from <= disjoint[last].to:
			disjoint[last].to = max(disjoint[last].to, r.to)
		default:
			disjoint = append(disjoint, r)
		}
	}
	var d DoubtSet
	var only []byte
	ranges = closeGaps(disjoint, maxRanges)
	for _, r := range ranges {
		only = binary.AppendUvarint(only, uint64(r.from-d.Before))
		only = binary.AppendUvarint(only, uint64(r.to-r.from))
		d.Before = r.to
	}
	// One range from offset 0 needs no list. That is also the only form that format 4 can store.
	if isAll := len(ranges) == 1 && ranges[0].from == 0; !isAll {
		d.Only = DoubtRanges(only)
	}
	return d
}

// closeGaps joins sorted ranges until at most maxRanges are left. It closes the smallest gaps, which adds the fewest offsets.
func closeGaps(ranges []offsetRange, maxRanges int) (joined []offsetRange) {
	if len(ranges) <= maxRanges {
		return ranges
	}
	gapBefore := func(i int) record.Offset { return ranges[i].from - ranges[i-1].to }
	var byGap []int // the indexes of all ranges but the first
	for i := 1; i < len(ranges); i++ {
		byGap = append(byGap, i)
	}
	// Every node must close the same gaps, so equal ones keep their order.
	slices.SortStableFunc(byGap, func(a, b int) int { return cmp.Compare(gapBefore(a), gapBefore(b)) })
	isJoined := make([]bool, len(ranges))
	for _, i := range byGap[:len(ranges)-maxRanges] {
		isJoined[i] = true
	}
	for i, r := range ranges {
		if isJoined[i] {
			joined[len(joined)-1].to = r.to
		} else {
			joined = append(joined, r)
		}
	}
	return joined
}
