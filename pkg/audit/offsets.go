package audit

import (
	"encoding/json"

	"github.com/logd-io/logd/internal/wire/offsets"
)

// Range is the offsets from its field First up to its field Next, which is exclusive.
type Range = offsets.Range

// MaxRanges limits the ranges that an Offsets lists.
const MaxRanges = 1000

// Offsets counts offsets, and lists the first of them.
type Offsets struct {
	Count  uint64
	Ranges []Range // at most MaxRanges
}

func (o *Offsets) add(offset uint64) { o.addRange(offset, offset+1) }

func (o *Offsets) addRange(first, next uint64) {
	if first == next {
		return
	}
	o.Count += next - first
	switch n := len(o.Ranges); {
	case n > 0 && o.Ranges[n-1].Next == first:
		o.Ranges[n-1].Next = next
	case n < MaxRanges:
		o.Ranges = append(o.Ranges, Range{First: first, Next: next})
	}
}

// String returns the form that ParseRanges reads. It ends with ",..." if the list is incomplete.
func (o Offsets) String() string {
	listed := offsets.Set(o.Ranges)
	if listed.Count() < o.Count {
		return listed.String() + ",..."
	}
	return listed.String()
}

// MarshalJSON returns an object like {"count":3,"offsets":"1,4-5"}.
func (o Offsets) MarshalJSON() ([]byte, error) {
	return json.Marshal(map[string]any{"count": o.Count, "offsets": o.String()})
}
