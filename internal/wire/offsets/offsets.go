// Package offsets has the sets of offsets that erasures name.
package offsets

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"sort"
	"strconv"
	"strings"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// Range is the offsets [First, Next).
type Range struct{ First, Next uint64 }

// Set is ascending ranges that are not empty and do not touch.
type Set []Range

// Join returns the set of the offsets in the ranges. It reuses their memory.
func Join(ranges []Range) Set {
	slices.SortFunc(ranges, func(a, b Range) int { return cmp.Compare(a.First, b.First) })
	set := ranges[:0]
	for _, r := range ranges {
		switch last := len(set) - 1; {
		case r.First >= r.Next:
		case last >= 0 && r.First <= set[last].Next:
			set[last].Next = max(set[last].Next, r.Next)
		default:
			set = append(set, r)
		}
	}
	return set
}

// Parse parses a list like "3,17,20-29". A range includes both ends.
func Parse(text string) (Set, error) {
	var ranges []Range
	for item := range strings.SplitSeq(text, ",") {
		from, to, isRange := strings.Cut(item, "-")
		if !isRange {
			to = from
		}
		first, err := strconv.ParseUint(strings.TrimSpace(from), 10, 64)
		last, lastErr := strconv.ParseUint(strings.TrimSpace(to), 10, 64)
		isParsed := err == nil && lastErr == nil
		if !isParsed || first > last || last == math.MaxUint64 { // last+1 must not wrap
			return nil, fmt.Errorf("%.40q: write offsets and ascending ranges, like 3,17,20-29", item)
		}
		ranges = append(ranges, Range{first, last + 1})
	}
	return Join(ranges), nil
}

// String returns the form that Parse reads.
func (o Set) String() string {
	items := make([]string, len(o))
	for i, r := range o {
		items[i] = strconv.FormatUint(r.First, 10)
		if r.Next-r.First > 1 {
			items[i] += "-" + strconv.FormatUint(r.Next-1, 10)
		}
	}
	return strings.Join(items, ",")
}

// Count returns the number of offsets.
func (o Set) Count() (n uint64) {
	for _, r := range o {
		n += r.Next - r.First
	}
	return n
}

// FromAPI returns the set of a message's ranges.
func FromAPI(ranges []*logv1.OffsetRange) Set {
	var set Set
	for _, r := range ranges {
		set = append(set, Range{r.GetFirst(), r.GetNext()})
	}
	return Join(set)
}

// ToAPI returns the ranges of an EraseRequest.
func (o Set) ToAPI() (ranges []*logv1.OffsetRange) {
	for _, r := range o {
		ranges = append(ranges, &logv1.OffsetRange{First: r.First, Next: r.Next})
	}
	return ranges
}

// Has reports whether the set has an offset.
func (o Set) Has(offset uint64) bool {
	i := sort.Search(len(o), func(i int) bool { return o[i].Next > offset })
	return i < len(o) && o[i].First <= offset
}

// Below returns the offsets below end.
func (o Set) Below(end uint64) Set {
	o = slices.Clone(o)
	for i := range o {
		o[i].Next = min(o[i].Next, end)
	}
	return Join(o)
}

// Extend appends an offset to a list that is to be joined.
func Extend(ranges []Range, offset uint64) []Range {
	if last := len(ranges) - 1; last >= 0 && ranges[last].Next == offset {
		ranges[last].Next++
		return ranges
	}
	return append(ranges, Range{offset, offset + 1})
}
