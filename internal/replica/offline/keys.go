package offline

import (
	"errors"
	"math"
	"sort"

	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/record"
)

// includeFirstHoles lowers Lowest from each topic's first record to the compacted offsets or the gap before it.
func includeFirstHoles(topics []Topic) {
	for i := range topics {
		t := &topics[i]
		var compaction manifest.Compaction
		if t.HasRecords() {
			compaction = t.Keys.Compaction
		}
		t.Lowest = t.LowestAt(compaction, t.Lowest)
	}
}

// compactedEnd returns the offset below which intact packs may lack records of a topic. Compaction also drops a copy's
// stored holes, which may lie beyond Through.
func (r *records) compactedEnd(topic uint64) record.Offset {
	if t, _ := r.m.TopicByID(topic); t.Visibility(new(r.m.Manifest())).IsSparse() {
		return t.Next
	}
	return 0
}

// uncompacted narrows a gap to the offsets that compaction does not explain, which may be none.
func (r *records) uncompacted(l Loss) Loss {
	if r.compactedEnd(l.after.Topic) == 0 {
		return l
	}
	first, next := l.Next, l.First
	for _, s := range r.runs[sort.Search(len(r.runs), func(i int) bool { return r.runs[i].To > l.after.PositionAfter() }):] {
		if s.From >= l.before {
			break
		}
		for _, k := range s.unreadable {
			if k.Topic == 0 {
				k.Topic = l.after.Topic
				k.Next = math.MaxUint64
			}
			if !s.isLogCorrupt {
				k.End = min(k.End, r.o.logStart())
			}
			if k.Topic == l.after.Topic && max(k.Position, l.after.PositionAfter()) < k.End && max(k.First, l.First) < min(k.Next, l.Next) {
				first = min(first, max(k.First, l.First))
				next = max(next, min(k.Next, l.Next))
			}
		}
	}
	l.First, l.Next = first, next
	return l
}

// withoutDeleted filters the log's batches where they stand in for a corrupt run. The log still has compacted records, and an
// intact run may already lack their tombstones, so their keys would come back.
func (r *records) withoutDeleted(visit visitor) (visitor, error) {
	if r.deleted == nil {
		r.deleted = map[pack.KeyID]record.Offset{}
		err := r.walkLog(r.o.logStart(), r.logFrom, func(b *pack.Batch) error {
			if t, _ := r.m.TopicByID(b.Topic); b.First < t.Keys.Through {
				shown := b.Batch
				t.Visibility(new(manifest.Manifest)).Show(&shown) // a null value may have become a tombstone
				for row := range pack.KeyRows(b.Topic, &shown) {
					if row.IsTombstone && row.Offset < t.Keys.Through {
						r.deleted[pack.KeyID{Topic: b.Topic, Hash: row.Hash}] = row.Offset
					}
				}
			}
			return nil
		})
		if err != nil && !errors.As(err, new(corruptionError)) { // the findings have that
			return nil, err
		}
	}
	if len(r.deleted) == 0 {
		return visit, nil
	}
	var rule manifest.Rule
	kept := retainedOnly(func(uint64) manifest.Rule { return rule }, visit)
	return func(b *pack.Batch) error {
		if b.IsHole() || b.First >= r.compactedEnd(b.Topic) {
			return visit(b)
		}
		rule.Compacted = new(manifest.OffsetSet)
		for row := range pack.KeyRows(b.Topic, &b.Batch) {
			if row.Offset < r.deleted[row.KeyID] {
				rule.Compacted.Add(row.Offset)
			}
		}
		rule.Compacted.Seal()
		return kept(b)
	}, nil
}
