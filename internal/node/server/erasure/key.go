package erasure

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/wire/offsets"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

// keyState is what a topic stores of a selected key. Placeholders in a topic with keys keep the key, so only a tombstone and
// compaction remove it.
type keyState struct {
	key          []byte
	hasRecords   bool   // a search has found something to erase
	recordEnd    uint64 // the offset after the newest record to erase
	tombstoneEnd uint64 // the offset after the newest tombstone
	deletedEnd   uint64 // the same, without those of open transactions, which an abort would take back
	cut          uint64 // the offset of the tombstone that this erasure has appended; for this key, it replaces topic.cut
	refusal      error  // why the topic has taken no tombstone
}

// keyStates has the selected keys that a search has found in one topic.
type keyStates struct {
	all        []*keyState // in the order in which they were found
	byKey      map[string]*keyState
	tombstones offsets.Set // of all those keys, not joined yet
	newest     *keyState   // the key with the newest tombstone, or nil
	hasAsked   bool        // the erasure has asked the topic to take a tombstone
}

// of returns the state of a key, which it adds if the key is new.
func (s *keyStates) of(key []byte) *keyState {
	k := s.byKey[string(key)]
	if k != nil {
		return k
	}
	if s.byKey == nil {
		s.byKey = make(map[string]*keyState)
	}
	k = &keyState{key: key}
	s.byKey[string(key)] = k
	s.all = append(s.all, k)
	return k
}

func (s *keyStates) noteTombstone(k *keyState, offset uint64, isOpen bool) {
	if !isOpen {
		k.deletedEnd = max(k.deletedEnd, offset+1)
	}
	s.tombstones = offsets.Extend(s.tombstones, offset)
	k.tombstoneEnd = max(k.tombstoneEnd, offset+1)
	if s.newest == nil || k.tombstoneEnd > s.newest.tombstoneEnd {
		s.newest = k
	}
}

// cutOf returns the offset from which on only the copies of a key's records are selected. The key is nil for All.
func (t *topic) cutOf(key []byte) uint64 {
	if k := t.keys.byKey[string(key)]; k != nil {
		return max(t.cut, k.cut)
	}
	return t.cut
}

// needsTombstone is false for a key that is absent or deleted: a tombstone would only store it for longer.
func (t *topic) needsTombstone(k *keyState) bool {
	return t.info.HasKeys() && k.recordEnd > max(k.deletedEnd, t.lowest)
}

// hasStuckTombstone reports whether a key is deleted, but its tombstone would stay until the partition gets another record.
// A second tombstone is such a record, and both then expire.
func (t *topic) hasStuckTombstone() bool {
	mayAppend := !t.keys.hasAsked && !t.info.IsCopy()
	return mayAppend && t.keys.newest != nil && t.info.TombstonesAwaitRecord()
}

// searchKeys looks at the keys' records that are new to the plan.
func (p *partitionPlan) searchKeys(ctx context.Context, level int) error {
	t := p.topics[level]
	return p.readKeys(ctx, t, p.keys, offsets.Range{First: t.searched, Next: t.next()}, func(key []byte, r stored) {
		k := t.keys.of(key)
		isSelected := r.offset < t.cutOf(key)
		if record.IsTombstone(r.data) {
			t.keys.noteTombstone(k, r.offset, t.info.Transactions.Open.Has(record.Offset(r.offset)))
			isSelected = isSelected && r.hasHeaders() // an erasure removes them, and leaves the tombstone
		} else if isSelected || p.isCopy(level, key, r) {
			isSelected = true
			k.recordEnd = max(k.recordEnd, r.offset+1)
		}
		if isSelected {
			t.pending = offsets.Extend(t.pending, r.offset)
			k.hasRecords = true
		}
	})
}

// AbsentKeys returns the selected keys of which the plan has found nothing to erase, in their order.
func (p *Plan) AbsentKeys() [][]byte {
	found := make(map[string]bool)
	for _, partition := range p.partitions {
		for _, t := range partition.topics {
			for key, k := range t.keys.byKey {
				found[key] = found[key] || k.hasRecords
			}
		}
	}
	return slices.DeleteFunc(slices.Clone(p.selection.Keys), func(key []byte) bool { return found[string(key)] })
}

// maxKeyNotes bounds the keys of an erasure times its partitions. Each partition may note every key for the mirrors, and a
// cluster remembers 187,500 such notes. A larger erasure would push its own notes out before a mirror could read them.
const maxKeyNotes = 100_000

func (p *Plan) checkKeyCount() error {
	limit := maxKeyNotes / len(p.partitions)
	if count := len(p.selection.Keys); count > limit && !p.selection.IsPrivate {
		why := fmt.Sprintf("%d keys exceed the limit of %d for a topic with %d partitions; split the list", count, limit, len(p.partitions))
		return apierr.Invalid{Field: "keys", Why: why}
	}
	return nil
}

func (r stored) hasHeaders() bool { return len(record.WithoutAnyHeader(r.data)) < len(r.data) }

// noteKeys leaves the keys' hashes to the copies of each topic that has dropped records, since a copy may still have them.
// A hash confirms a guess, so the other topics store none.
func (p *partitionPlan) noteKeys(ctx context.Context) error {
	if err := p.refresh(); err != nil { // the topics may have dropped records during the search
		return err
	}
	for _, t := range p.topics {
		before := record.Offset(min(t.lowest, t.cut))
		if t.exists() && p.catalog.Visibility(&t.info).IsSparse() {
			before = record.Offset(t.cut)
		}
		if before == 0 {
			continue
		}
		notes := make([]manifest.ErasedKey, len(p.selection.Keys))
		for i, key := range p.selection.Keys {
			notes[i] = manifest.ErasedKey{Hash: record.HashKey(key), Before: before}
		}
		if err := p.leader.NoteKeys(ctx, t.Partition, notes); err != nil {
			return err
		}
	}
	return nil
}

// deleteKeys appends the tombstones that t needs.
func (p *partitionPlan) deleteKeys(ctx context.Context, t *topic) {
	for _, k := range t.keys.all {
		if t.needsTombstone(k) {
			p.deleteKey(ctx, t, k)
		}
	}
	if t.hasStuckTombstone() {
		p.deleteKey(ctx, t, t.keys.newest)
	}
}

// deleteKey appends a tombstone. A topic that is sealed, a copy, or short of space refuses it. Its values must be erased
// all the same, so only checkKeysDeleted reports the error. After an unknown outcome, the next search finds any tombstone.
func (p *partitionPlan) deleteKey(ctx context.Context, t *topic, k *keyState) {
	t.keys.hasAsked = true
	offset, err := p.leader.DeleteKey(ctx, t.Partition, k.key)
	k.refusal = err
	if err == nil {
		t.keys.noteTombstone(k, offset, false)
		// The tombstone also deletes what was appended since the search, so the next search must erase that.
		k.cut = offset
	}
}

// releaseTombstone erases a key's tombstone if it is the last record of a compacted partition, which would otherwise keep
// it for ever. It remains a tombstone, and can then expire.
func (p *partitionPlan) releaseTombstone(ctx context.Context, t *topic) error {
	k := t.keys.newest
	isLast := k != nil && k.tombstoneEnd >= t.next()
	if !isLast || t.info.Config.Keys != record.KeysNewest {
		return nil
	}
	return p.leader.Erase(ctx, t.Partition, offsets.Set{{First: k.tombstoneEnd - 1, Next: k.tombstoneEnd}})
}

// checkKeysDeleted returns an error if the plan leaves placeholders with a key, and no tombstone that removes them.
func (p *partitionPlan) checkKeysDeleted() error {
	var errs []error
	for _, t := range p.topics {
		// Before the plan has run, only a copy is known to refuse.
		i := slices.IndexFunc(t.keys.all, func(k *keyState) bool { return t.needsTombstone(k) && (t.info.IsCopy() || k.refusal != nil) })
		if i < 0 {
			continue
		}
		remedy := "it is a mirror's copy, so erase the key in its source. If the copy is stopped, promote it and erase there, or delete it"
		if !t.info.IsCopy() {
			remedy = "erase again once it takes a tombstone: " + p.leader.Explain(t.keys.all[i].refusal)
		}
		errs = append(errs, fmt.Errorf("the erasure removes the values, but their placeholders in topic %s keep the key; %s", t.Shown, remedy))
	}
	return errors.Join(errs...)
}
