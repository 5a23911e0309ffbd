package pack

import (
	"math"

	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/wire/record"
)

// Usage says how much of some runs is retained. It is immutable.
type Usage struct {
	Topics  map[uint64]int64          // the stored bytes of each topic's retained records, with their share of the indexes and key files
	Records map[uint64]int64          // for topics with keys, about their size before compression
	Deleted map[manifest.Number]int64 // has each pack with any deleted, erased or aborted record, and about how much a rewrite frees
	// Unknown is the error of an unreadable index. Its run counts only in part.
	Unknown error
}

// Reclaimable returns about how many bytes rewriting all packs would free.
func (u *Usage) Reclaimable() (bytes int64) {
	for _, n := range u.Deleted {
		bytes += n
	}
	return bytes
}

// share returns about how many stored bytes that many of the chunk's records take.
func (k *Chunk) share(count uint64) int64 {
	return int64(math.Ceil(float64(k.Stored) * (float64(count) / float64(k.Count))))
}

// hasLargeBatch reports whether the chunk ends with a batch that is larger than a usual chunk.
func (k *Chunk) hasLargeBatch() bool { return k.recordBytes() > 2*chunkBytes }

// countedFrom returns how many of the chunk's records count towards a size, if a floor lies before its end. A small chunk counts
// in full until all of it is deleted. A large batch lies at the end of its chunk, so its positions tell how much of it is left.
func (k *Chunk) countedFrom(floor record.Position) uint64 {
	if floor <= k.Position || !k.hasLargeBatch() {
		return k.Count
	}
	return min(uint64(k.End-floor), k.Count)
}

// Measure reads the indexes of the runs, but only those blocks that several topics share or that a rule cuts through.
func (s *Store) Measure(runs manifest.Runs, rules manifest.Rules) *Usage {
	u := &Usage{Topics: make(map[uint64]int64), Records: make(map[uint64]int64), Deleted: make(map[manifest.Number]int64)}
	isUniform := func(k *Chunk) bool {
		rule := rules(k.Topic)
		count, isWhole := k.retained(rule)
		return isWhole && !rule.Uncounted.Overlaps(k.First, k.Next) || count == 0
	}
	for i := range runs {
		run := &runs[i]
		factor := withIndex(&runs[i])
		keptRows := make(map[uint64]int64)
		var allRows int64
		for k, err := range s.walk(run, bound{}, isUniform) {
			if err != nil {
				u.Unknown = err
				break
			}
			rule := rules(k.Topic)
			rule.Aborted = rule.Aborted.After(run.Packs[k.Pack].Planned)
			count, isWhole := k.retained(rule)
			if rule.Floor < k.End {
				count = min(count, k.countedFrom(rule.Floor)+k.pinned(&rule))
			}
			if count > 0 && rule.KeysSince > 0 {
				u.Records[k.Topic] += k.recordBytes()
			}
			if rule.HasKeysAt(run.Index.Planned) {
				keptRows[k.Topic] += k.rows(count)
				allRows += k.rows(k.Count)
			}
			if count > 0 {
				u.Topics[k.Topic] += int64(float64(k.share(count)) * factor * k.committedShare(run, rule.Uncounted))
			}
			// The pack gets an entry even if a rewrite frees nothing. A purge finds erased records by that (S8).
			if !isWhole {
				u.Deleted[run.Packs[k.Pack].Number] += k.Stored - k.share(count)
			}
		}
		for id, rows := range keptRows {
			if rows > 0 {
				u.Topics[id] += int64(float64(rows) * min(float64(run.Keys.Size)/float64(allRows), keyRowBytes))
			}
		}
	}
	return u
}

// keyRowBytes is what a row takes in a key file, with its share of the tables, if its key is new and its offset is large.
const keyRowBytes = 32

// rows returns an upper bound on how many rows count offsets of the chunk have in a key file. The chunk's size bounds
// it too, since a hole has many offsets but no records.
func (k *Chunk) rows(count uint64) int64 { return min(int64(count), k.recordBytes()/4) }

// pinned returns at most how many of the chunk's records are pinned.
func (k *Chunk) pinned(rule *manifest.Rule) uint64 {
	return min(rule.CountPinned(manifest.Range{From: k.First, To: k.Next}), k.Count)
}

// NewKeysCost returns the space that indexing that many records may need.
func NewKeysCost(rows int64) int64 {
	if rows > int64(sortRows) {
		rows *= 2
	}
	return rows * keyRowBytes
}

// KeysCost returns how much space a task on a run may need for new key files. The task indexes the topics that had keys
// at the entry asOf.
func (s *Store) KeysCost(run *manifest.Run, rules manifest.Rules, asOf uint64) int64 {
	var kept, added int64
	file := new(KeyReader).Open(s, &run.Keys)
	hasChanged := false
	isUncut := func(k *Chunk) bool {
		floor := rules(k.Topic).Floor
		return k.End <= floor || floor <= k.Position
	}
	for k, err := range s.walk(run, bound{}, isUncut) {
		if err != nil {
			return 0 // the task reports it
		}
		rule := rules(k.Topic)
		removed := min(rule.Compacted.Count(k.First, k.Next), k.Count)
		if !hasChanged {
			hasChanged = removed > 0 || rule.Aborted.Overlaps(k.Topic, k.First, k.Next) || k.Position < rule.Floor && file.hasTopic(k.Topic)
		}
		switch {
		case k.End <= rule.Floor:
		case rule.HasKeysAt(run.Index.Planned) && !learnsNulls(&rule, k.First, run.Index.Planned, asOf):
			kept += k.rows(k.Count - removed)
		case rule.HasKeysAt(asOf):
			added += k.rows(k.Count)
		}
		switch {
		case rule.IndexesPinsAt(run.Index.Planned):
			kept += k.rows(k.pinned(&rule))
		case rule.IndexesPinsAt(asOf):
			added += k.rows(k.pinned(&rule))
		}
	}
	switch {
	case run.Keys.IsKeys && !s.Has(run.Keys):
		return min(NewKeysCost(kept), 2*run.Keys.Size) + 2*added*keyRowBytes
	case hasChanged || added > 0:
		return min(kept*keyRowBytes, run.Keys.Size) + 2*added*keyRowBytes
	}
	return 0
}
