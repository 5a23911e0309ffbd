package manifest

import (
	"iter"
	"maps"
	"math/bits"
	"slices"

	"github.com/logd-io/logd/internal/replica/state/row"
	"github.com/logd-io/logd/internal/wire/record"
)

// Compaction is the progress of a topic's compaction. Times are unix ns on the leader's clock.
type Compaction struct {
	// Each record that compaction has removed was replaced or deleted below Through. 0: it has removed none.
	Through record.Offset
	// The tombstones below Clean have taken effect. Those from Horizon on still exist (K2).
	Clean, Horizon record.Offset

	// The topic's lowest offset was Lowest when its floor was Floor. Packs no longer tell that once the record there is gone.
	Floor  record.Position
	Lowest record.Offset

	PassedAt int64 // when the last pass ended
	Size     int64 // the topic's stored bytes then

	// The tombstones below Aging have had their effect since AgingSince. 0: no tombstone awaits its age.
	Aging      record.Offset
	AgingSince int64
	// AwaitsRecord says that a pass has removed all those tombstones but one: the last record, which stays until another follows.
	AwaitsRecord bool

	// MinHorizon is the lowest horizon with which a tombstone may go. It rises when null values become tombstones, since
	// those can lie below the horizon or the clean offset. They would otherwise go before their age, and unnoticed (K2).
	MinHorizon record.Offset
}

// Fields is the stored form of a compaction's progress.
func (p *Compaction) Fields(c *row.Codec) {
	row.Int(c, 1, &p.Through)
	row.Int(c, 2, &p.Clean)
	row.Int(c, 3, &p.Horizon)
	row.Int(c, 4, &p.Floor)
	row.Int(c, 5, &p.Lowest)
	row.Int(c, 6, &p.PassedAt)
	row.Int(c, 7, &p.Size)
	row.Int(c, 8, &p.Aging)
	row.Int(c, 9, &p.AgingSince)
	c.Bool(10, &p.AwaitsRecord)
	row.Int(c, 11, &p.MinHorizon)
}

// Follows reports whether p may replace old in a topic with that next offset.
func (p *Compaction) Follows(old *Compaction, next record.Offset) bool {
	advances := old.Through <= p.Through && old.Clean <= p.Clean && old.Horizon <= p.Horizon
	// A tombstone may go only after an earlier swap has removed the records that it deletes, or they would return (K2).
	return advances && p.Horizon <= old.Clean && max(p.Through, p.Clean, p.Lowest) <= next
}

// LowestAt returns a topic's lowest offset, given its floor and the first offset from there on that has a record. Offsets
// advance no faster than positions, so the result is never that of a record below the floor.
func (p *Compaction) LowestAt(floor record.Position, first record.Offset) record.Offset {
	if p.Through == 0 {
		return first
	}
	return min(first, p.Lowest+record.Offset(max(floor, p.Floor)-p.Floor))
}

// HasPassed reports whether a reader at an offset may have missed a tombstone that concerns it. clean is the lowest Clean that
// was in force during its earlier reads.
func (p *Compaction) HasPassed(offset, clean record.Offset) bool {
	return p.Horizon > max(offset, clean)
}

// CleanForBackup returns the clean offset for a backup, which has no MinHorizon. Until the horizon has reached that, any
// tombstone may be a former null value that a reader with the real clean offset has yet to apply. An import derives a new
// MinHorizon from the result.
func (p *Compaction) CleanForBackup() record.Offset {
	if p.Horizon < p.MinHorizon {
		return p.Horizon
	}
	return p.Clean
}

// Compacted is a topic in a swap. The swap's input, if any, loses the topic's records that are replaced or deleted below Through,
// and its tombstones below Horizon. The packs that the output reuses lose nothing.
type Compacted struct {
	Compaction
	Topic      uint64
	Mode       record.KeyMode // the topic must still have it
	CoversPins bool           // the pass has begun in format 4
	NullsSince uint64         // the topic must still have it as Nulls.Since

	DoubtfulBefore record.Offset // as in machine.PartitionKeys; only the imports of v0.4 set it
}

// MaxCompacted is the most topics that a swap compacts.
const MaxCompacted = 2048

func (t *Compacted) fields(c *row.Codec) {
	t.Fields(c)
	row.Int(c, 20, &t.Topic)
	row.Int(c, 21, &t.Mode)
	c.Bool(22, &t.CoversPins)
	row.Int(c, 23, &t.DoubtfulBefore)
	row.Int(c, 24, &t.NullsSince)
}

// OffsetSet is a sparse bitmap. Build it with Add, and then call Seal.
type OffsetSet struct {
	words  map[record.Offset]uint64 // by offset / 64
	sorted []record.Offset          // the keys of words
}

// Add adds an offset.
func (s *OffsetSet) Add(o record.Offset) {
	if s.words == nil {
		s.words = make(map[record.Offset]uint64)
	}
	s.words[o/64] |= 1 << (o % 64)
}

// Words measures the set's memory.
func (s *OffsetSet) Words() int { return len(s.words) }

// Seal ends the calls of Add.
func (s *OffsetSet) Seal() { s.sorted = slices.Sorted(maps.Keys(s.words)) }

// Has reports whether s, which may be nil, has an offset.
func (s *OffsetSet) Has(o record.Offset) bool { return s != nil && s.words[o/64]&(1<<(o%64)) != 0 }

// within yields the words that have any of the offsets [from, to), without their other offsets.
func (s *OffsetSet) within(from, to record.Offset) iter.Seq2[record.Offset, uint64] {
	return func(yield func(record.Offset, uint64) bool) {
		if s == nil {
			return
		}
		for i, _ := slices.BinarySearch(s.sorted, from/64); i < len(s.sorted) && s.sorted[i]*64 < to; i++ {
			at := s.sorted[i]
			below := func(o record.Offset) uint64 { return 1<<(max(o, at*64)-at*64) - 1 }
			if word := s.words[at] & below(to) &^ below(from); word != 0 && !yield(at, word) {
				return
			}
		}
	}
}

// Count returns how many of the offsets [from, to) s has. It may be nil.
func (s *OffsetSet) Count(from, to record.Offset) (n uint64) {
	for _, word := range s.within(from, to) {
		n += uint64(bits.OnesCount64(word))
	}
	return n
}

// Overlaps reports whether s, which may be nil, has any of the offsets [from, to).
func (s *OffsetSet) Overlaps(from, to record.Offset) bool { return s != nil && s.Count(from, to) > 0 }

// Remove removes the offsets [from, to) from a sealed set.
func (s *OffsetSet) Remove(from, to record.Offset) {
	for at, word := range s.within(from, to) {
		s.words[at] &^= word
	}
}

// without returns the ranges without the offsets of s. It reuses their slice.
func (s *OffsetSet) without(ranges []Range) []Range {
	n := len(ranges)
	for _, r := range ranges {
		for from, at := r.From, r.From; at <= r.To; at++ {
			if at < r.To && !s.Has(at) {
				continue
			}
			if from < at {
				ranges = append(ranges, Range{from, at})
			}
			from = at + 1
		}
	}
	return slices.Delete(ranges, 0, n)
}
