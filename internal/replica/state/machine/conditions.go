package machine

import (
	"slices"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/wire/record"
)

// This file judges conditions on keys. The machine has no index of keys, so it combines two things: the lookup that the leader
// has written into the condition, and the records that the same entry has appended so far (K1).

// KeyHolder is the partition that has a key's newest record.
type KeyHolder struct {
	ID     uint64
	Number uint32
}

// keyScope is where a condition looks for its key: in one partition, or in all partitions of a topic that has several.
type keyScope struct {
	partitionID uint64
	wholeTopic  string // the bare name
}

type scopedKey struct {
	keyScope
	key string
}

// entryKeys is what the current entry has appended to topics with keys. The leader's lookups cannot know it. It is zero between
// entries, so no checkpoint has it.
type entryKeys struct {
	pending []appended // not in the maps yet, since most entries have no condition
	// begins has the next offset of a partition before this entry. For a whole topic it has the sum of those, once a condition
	// has needed it.
	begins map[keyScope]record.Offset
	newest map[scopedKey]writtenKey
}

type writtenKey struct {
	record.KeyLookup      // without TopicID and Next
	isOpen           bool // a transaction has written it
}

type appended struct {
	record.Batch
	partitionID uint64
	wholeTopic  string // set if the topic has several partitions
	isOpen      bool
}

// note precedes the append of a batch to t.
func (w *entryKeys) note(t *Topic, b record.Batch) {
	a := appended{Batch: b, partitionID: t.ID, isOpen: t.Transactions.Open.Has(b.First)}
	if t.Config.IsPartitioned() {
		a.wholeTopic = record.BaseTopic(t.Name)
	}
	w.pending = append(w.pending, a)
}

// update moves the pending batches into the maps.
func (w *entryKeys) update() {
	if w.newest == nil {
		w.begins = make(map[keyScope]record.Offset)
		w.newest = make(map[scopedKey]writtenKey)
	}
	for _, a := range w.pending {
		partition := keyScope{partitionID: a.partitionID}
		if _, ok := w.begins[partition]; !ok {
			w.begins[partition] = a.First
		}
		for at, rest := a.First, a.Records; len(rest) > 0; at++ {
			var rec []byte
			rec, rest, _ = record.Cut(rest)
			key := string(record.KeyField(rec))
			now := writtenKey{isOpen: a.isOpen}
			now.KeyLookup = record.KeyLookup{Exists: !record.IsTombstone(rec), Offset: at, Position: a.PositionOf(at), PartitionID: a.partitionID}
			w.newest[scopedKey{partition, key}] = now
			if a.wholeTopic != "" {
				w.newest[scopedKey{keyScope{wholeTopic: a.wholeTopic}, key}] = now
			}
		}
	}
	w.pending = w.pending[:0]
}

// beginOf returns the next offset that t had before this entry.
func (w *entryKeys) beginOf(t *Topic) record.Offset {
	if begin, ok := w.begins[keyScope{partitionID: t.ID}]; ok {
		return begin
	}
	return t.Next
}

// beginOfWhole returns the sum of the next offsets that a topic's partitions had before this entry. Offsets only rise, so a
// lookup with the same sum has seen the end of every partition. A growth adds only zeros.
func (m *Machine) beginOfWhole(scope keyScope) record.Offset {
	sum, isKnown := m.written.begins[scope]
	if !isKnown {
		for _, t := range m.topics.rowsOf(scope.wholeTopic) {
			sum += m.written.beginOf(t)
		}
		m.written.begins[scope] = sum
	}
	return sum
}

// judgeKey returns the outcome of a part for t that needs keys, without its Cause. With a KeyConflict, the outcome's offset is
// that after the key's newest record, or 0 if the key is absent.
func (m *Machine) judgeKey(t *Topic, p *record.Part) PartOutcome {
	if !t.HasKeys() {
		return PartOutcome{Verdict: NoKeys}
	}
	if p.If == nil {
		return PartOutcome{}
	}
	isWhole := p.If.IsWhole && t.Config.IsPartitioned()
	now, isCurrent := m.newestOfKey(t, p, isWhole)
	holder := m.topics.byID.Get(now.HolderID())
	if !isCurrent || holder == nil {
		// A record that the lookup has missed may have the key, so the write could replace a value that its client never saw.
		return PartOutcome{Verdict: LookupOutdated}
	}
	// Retention or a trim may have deleted the record since the lookup.
	isPinned := p.If.Expect == record.ExpectAbsent && now.Position < holder.Floor && m.topics.pinsUnfinished(holder, now.Offset)
	now.Exists = now.Exists && (now.Position >= holder.Floor || isPinned)
	if now.Exists && p.If.Expect == record.ExpectAbsent && m.topics.hasFreedKey(holder, now.Offset) {
		now.Exists = false
	}
	switch {
	case p.If.Holds(now):
		return PartOutcome{}
	case !now.Exists:
		return PartOutcome{Verdict: KeyConflict}
	}
	conflict := PartOutcome{Verdict: KeyConflict, Offset: now.Offset + 1}
	if isWhole {
		_, number, _ := record.SplitPartition(holder.Name)
		conflict.Holder = &KeyHolder{ID: holder.ID, Number: uint32(number)}
	}
	return conflict
}

// newestOfKey returns the newest record of a part's key, in t or in all partitions of its topic. isCurrent is false if that
// depends on a lookup which has not seen those partitions up to this entry, or on how a transaction ends.
func (m *Machine) newestOfKey(t *Topic, p *record.Part, isWhole bool) (_ record.KeyLookup, isCurrent bool) {
	scope := keyScope{partitionID: t.ID}
	topicID := t.ID
	if isWhole {
		scope = keyScope{wholeTopic: record.BaseTopic(t.Name)}
		first := m.topics.byName(scope.wholeTopic)
		if first == nil { // a salvage may have lost it
			return record.KeyLookup{}, false
		}
		topicID = first.ID
	}
	// The leader's lookup cannot know the earlier writes of this entry. Without them, two writers could both meet one condition.
	m.written.update()
	if now, isWritten := m.written.newest[scopedKey{scope, string(p.FirstKey())}]; isWritten {
		now.TopicID = topicID
		return now.KeyLookup, !now.isOpen
	}
	begin := m.written.beginOf(t)
	if isWhole {
		begin = m.beginOfWhole(scope)
	}
	found := p.If.Found
	return found, found.TopicID == topicID && found.Next == begin && !m.hasNewerTombstones(found)
}

// hasNewerTombstones reports whether the record of a lookup may have become a tombstone since. The leader awaits earlier appends
// before its lookup, but a change of the topic may still come between the lookup and its entry.
func (m *Machine) hasNewerTombstones(found record.KeyLookup) bool {
	holder := m.topics.byID.Get(found.HolderID())
	return found.Exists && holder != nil && holder.Keys.Nulls.Since != found.NullsSince
}

// pinsUnfinished reports whether an unfinished job keeps the record at an offset below the floor. From format 6 on, its key
// is not absent, or the key would get a second job while the first one waits.
func (s *topics) pinsUnfinished(t *Topic, offset record.Offset) bool {
	if s.Format < entry.Format6 || offset < t.Pins.From || offset >= t.Pins.To {
		return false
	}
	return slices.ContainsFunc(s.queues.of(t.Name), func(name record.Consumer) bool {
		return s.consumers.Get(name).Jobs.Get(offset).State < jobs.Dead
	})
}

// hasFreedKey reports whether the record at an offset of t no longer keeps its key from a new job: a queue of t is unique, and
// the record's job has ended in every queue of t. A cancelled job counts as finished.
//
// Queues without the setting count too. Their worker may finish the job by deleting the key, and that deletion would end a new job
// that came before it in the same entry (Q12).
func (s *topics) hasFreedKey(t *Topic, offset record.Offset) (isFreed bool) {
	for _, name := range s.queues.of(t.Name) {
		queue := s.consumers.Get(name)
		if queue.Jobs == nil {
			return false
		}
		if state := queue.Jobs.Get(offset).State; state != jobs.Finished && state != jobs.Dead {
			return false
		}
		isFreed = isFreed || queue.Unique
	}
	return isFreed
}
