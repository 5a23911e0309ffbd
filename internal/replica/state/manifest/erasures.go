package manifest

import (
	"cmp"
	"slices"
	"sort"

	"github.com/logd-io/logd/internal/replica/state/row"
	"github.com/logd-io/logd/internal/wire/record"
)

const (
	// MaxErasures is the most ranges that may await their purge.
	MaxErasures = 100_000
	// MaxRanges is the most ranges in an Erase.
	MaxRanges = 10_000
	// MaxErasedKeys is the most keys in an Erase.
	MaxErasedKeys = 10_000
)

// Range is the offsets [From, To).
type Range struct{ From, To record.Offset }

// Fields is the stored form of a range.
func (r *Range) Fields(c *row.Codec) {
	row.Int(c, 1, &r.From)
	row.Int(c, 2, &r.To)
}

// ErasedKey asks a topic's copies to erase their records of a key below an offset. The topic itself had dropped some records
// there, so it cannot name their offsets.
type ErasedKey struct {
	Hash   record.KeyHash
	Before record.Offset
}

// Fields is the stored form of an erased key.
func (k *ErasedKey) Fields(c *row.Codec) {
	row.Int(c, 1, &k.Hash[0])
	row.Int(c, 2, &k.Hash[1])
	row.Int(c, 3, &k.Before)
}

// Erase replaces records by placeholders, and asks for a purge. Without ranges, it only asks for the purge.
type Erase struct {
	Topic     uint64
	Ranges    []Range
	KeepsKeys bool  // the state machine sets it; no entry has it
	Time      int64 // of the leader, in unix ns; from format 5 on, and only with ranges or Searched
	// Searched names a topic in which an erasure has looked for records, perhaps in vain. The entry then has neither Topic nor Ranges.
	Searched string

	// Format 6 adds the following.

	// IsAll says that the only range begins at 0, and that the topic was trimmed up to its end. Its copies are trimmed too.
	IsAll bool
	// Followed is the time of the erasure in the copy's source that this one repeats. Without ranges, it only notes that time.
	Followed int64
	// Keys only enter the history. Without ranges, the entry then asks for no purge.
	Keys []ErasedKey
}

// Fields is the stored form of an Erase.
func (e *Erase) Fields(c *row.Codec) {
	row.Int(c, 1, &e.Topic)
	row.List(c, 2, &e.Ranges, MaxRanges, (*Range).Fields)
	row.Int(c, 3, &e.Time)
	c.String(4, &e.Searched)
	c.Bool(5, &e.IsAll)
	row.Int(c, 6, &e.Followed)
	row.List(c, 7, &e.Keys, MaxErasedKeys, (*ErasedKey).Fields)
}

// Erasure is a range of records that read as placeholders, though files may still hold them.
type Erasure struct {
	Range
	Topic     uint64
	Index     uint64 // of the newest entry that erased any of them
	KeepsKeys bool   // the topic had keys then, so its index has these records
}

// Fields is the stored form of an erasure.
func (e *Erasure) Fields(c *row.Codec) {
	e.Range.Fields(c)
	row.Int(c, 3, &e.Topic)
	row.Int(c, 4, &e.Index)
	c.Bool(5, &e.KeepsKeys)
}

// Erasures are sorted by topic and offset, and do not overlap.
type Erasures []Erasure

// In returns the erasures that overlap a topic's offsets [from, to).
func (x Erasures) In(topic uint64, from, to record.Offset) Erasures {
	x = x[sort.Search(len(x), func(i int) bool { return x[i].Topic > topic || x[i].Topic == topic && x[i].To > from }):]
	return x[:sort.Search(len(x), func(i int) bool { return x[i].Topic > topic || x[i].From >= to })]
}

// Hide replaces b.Records by a copy with placeholders, if any of them is erased. Readers call Visibility.Show instead.
func (x Erasures) Hide(topic uint64, b *record.Batch) {
	x = x.In(topic, b.First, b.Next())
	if len(x) == 0 {
		return
	}
	out := make([]byte, 0, len(b.Records))
	for at, rest := b.First, b.Records; at < b.Next() && len(rest) > 0; at++ {
		var rec []byte
		rec, rest, _ = record.Cut(rest)
		if by := x.In(topic, at, at+1); len(by) > 0 && by[0].KeepsKeys {
			rec = record.KeyedPlaceholder(rec)
		} else if len(by) > 0 {
			rec = record.Placeholder
		}
		out = record.AppendToBatch(out, rec)
	}
	b.Records = out
}

// RequestPurge notes that the entry at index, in a log that ends at next, has deleted records which must leave the disks.
func (m *Manifest) RequestPurge(index uint64, next record.Position) {
	m.Requested = index
	m.RequestedAt = next
}

// Erase carries out the entry at index. It returns false, and changes nothing, if it must wait for a purge: beyond MaxErasures,
// or if it overlaps an erasure from before its topic had keys.
func (m *Manifest) Erase(e *Erase, index uint64, next record.Position) bool {
	if len(m.Erasures)+len(e.Ranges) > MaxErasures {
		return false
	}
	// Snapshots share the old slice, and a refusal must leave it unchanged.
	all := slices.Clone(m.Erasures)
	for _, r := range e.Ranges {
		all = append(all, Erasure{r, e.Topic, index, e.KeepsKeys})
	}
	slices.SortFunc(all, func(a, b Erasure) int { return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.From, b.From)) })
	joined := all[:0]
	for _, x := range all {
		if n := len(joined) - 1; n >= 0 && joined[n].Topic == x.Topic && joined[n].To > x.From {
			if joined[n].KeepsKeys != x.KeepsKeys {
				return false
			}
			joined[n].To = max(joined[n].To, x.To)
			// With the older index, an earlier purge would end the erasure while files still hold the newer range.
			joined[n].Index = max(joined[n].Index, x.Index)
		} else {
			joined = append(joined, x)
		}
	}
	m.Erasures = joined
	m.Urgent = index
	m.RequestPurge(index, next)
	return true
}
