package manifest

import (
	"iter"

	"github.com/logd-io/logd/internal/wire/record"
)

// Uncommitted is the open and aborted records of one partition, which no limit on size counts. They would otherwise push
// committed records out. The zero value has none.
type Uncommitted struct {
	Topic   uint64
	Open    OpenRanges
	Aborted Aborted
}

// sizedRange is consecutive records, and where they lie in the running count of their partition's bytes.
type sizedRange struct {
	Range
	bytesBefore, bytesAfter uint64
}

// After returns x for a file that was planned at the entry with that index, as Aborted.After does.
func (x Uncommitted) After(index uint64) Uncommitted {
	x.Aborted = x.Aborted.After(index)
	return x
}

// Overlaps reports whether any of the offsets [from, to) is open or aborted.
func (x Uncommitted) Overlaps(from, to record.Offset) bool {
	for range x.overlapping(from, to) {
		return true
	}
	return false
}

// BytesIn returns how much of the size of some consecutive records is open or aborted. bytesBefore is the partition's running
// count of bytes at the first of them. Ranges from before format 6 have no size.
func (x Uncommitted) BytesIn(offsets Range, bytesBefore, size uint64) (bytes uint64) {
	for r := range x.overlapping(offsets.From, offsets.To) {
		from := max(r.bytesBefore, bytesBefore)
		to := r.bytesAfter
		if r.To > offsets.To {
			to = min(to, bytesBefore+size)
		}
		bytes += max(to, from) - from
	}
	return min(bytes, size)
}

// overlapping yields the ranges that have any of the offsets [from, to).
func (x Uncommitted) overlapping(from, to record.Offset) iter.Seq[sizedRange] {
	return func(yield func(sizedRange) bool) {
		if from >= to {
			return
		}
		goesOn := true
		if x.Open.set != nil {
			x.Open.set.tree.DescendLessOrEqual(OpenRange{Range: Range{From: to - 1}}, func(r OpenRange) bool {
				if r.To <= from {
					return false
				}
				goesOn = yield(sizedRange{r.Range, r.BytesAfter - r.Bytes, r.BytesAfter})
				return goesOn
			})
		}
		if !goesOn || x.Aborted.tree == nil {
			return
		}
		x.Aborted.tree.DescendLessOrEqual(AbortedRange{Topic: x.Topic, Range: Range{From: to - 1}}, func(r AbortedRange) bool {
			if r.Topic != x.Topic || r.To <= from {
				return false
			}
			return r.Index <= x.Aborted.after || yield(sizedRange{r.Range, r.BytesAfter - r.Bytes, r.BytesAfter})
		})
	}
}
