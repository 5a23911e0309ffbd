package manifest

import (
	"iter"
	"slices"

	"github.com/logd-io/logd/internal/wire/record"
)

// Rule says which records of a topic are retained. It is immutable. The rule of a later state never retains a record
// that an earlier one has given up, so a node can check a task against any state that is at least as new as the leader's (S2).
type Rule struct {
	Floor  record.Position // the records from here on are retained; math.MaxUint64 for a deleted topic
	Erased Erasures
	// Aborted records are retained as holes. They keep their offsets and positions, so that no reader takes them for a gap.
	Aborted Aborted
	// Uncounted is left out of the sizes that a measurement gives for the topic. Only limits on size set it.
	Uncounted Uncommitted
	// Pinned yields the offsets within a range that are retained below the floor, as ascending ranges that do not touch. It may be nil.
	Pinned func(within Range) iter.Seq[Range]

	Keys      record.KeyMode
	KeysSince uint64     // the index of the entry that gave the topic keys
	PinsSince uint64     // the index from which key files cover pinned records too; 0 in format 3
	Nulls     Nulls      // the null values that are tombstones
	Compacted *OffsetSet // what a task of compaction removes; otherwise nil
}

// Rules returns the rule of the topic with that id.
type Rules func(topic uint64) Rule

// Frozen returns rules that ask for each topic only once. One goroutine uses them.
func (rules Rules) Frozen() Rules {
	known := make(map[uint64]Rule)
	return func(topic uint64) Rule {
		r, ok := known[topic]
		if !ok {
			r = rules(topic)
			known[topic] = r
		}
		return r
	}
}

// HasKeysAt reports whether the topic had keys at the entry with that index.
func (r *Rule) HasKeysAt(index uint64) bool { return 0 < r.KeysSince && r.KeysSince <= index }

// IndexesPinsAt reports whether a run that was planned at that index has the rows of pinned records. The run decides and not the
// current format, so nodes on both sides of a switch expect the same rows (S2).
func (r *Rule) IndexesPinsAt(index uint64) bool { return 0 < r.PinsSince && r.PinsSince <= index }

// CountPinned returns how many of the offsets are pinned.
func (r *Rule) CountPinned(within Range) (n uint64) {
	if r.Pinned != nil {
		for p := range r.Pinned(within) {
			n += uint64(p.To - p.From)
		}
	}
	return n
}

// Retained appends the retained offsets of b to an empty slice. It does not read b.Records.
func (r *Rule) Retained(dst []Range, b *record.Batch) []Range {
	floor := b.First + record.Offset(min(max(r.Floor, b.Position), b.PositionAfter())-b.Position)
	if r.Pinned != nil && floor > b.First {
		// Unfinished and dead jobs keep their records below the floor. A pack without them would lose these jobs.
		dst = slices.AppendSeq(dst, r.Pinned(Range{b.First, floor}))
	}
	if n := len(dst) - 1; n >= 0 && dst[n].To == floor {
		dst[n].To = b.Next()
	} else if floor < b.Next() {
		dst = append(dst, Range{floor, b.Next()})
	}
	if r.Compacted.Overlaps(b.First, b.Next()) {
		return r.Compacted.without(dst)
	}
	return dst
}
