package erasure

import (
	"context"
	"errors"
	"fmt"

	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/wire/offsets"
	"github.com/logd-io/logd/internal/wire/record"
)

// keyState is what a topic stores of the selected key. Placeholders in a topic with keys keep the key, so only a tombstone and
// compaction remove it.
type keyState struct {
	recordEnd    uint64      // the offset after the newest record to erase
	tombstoneEnd uint64      // the offset after the newest tombstone
	tombstones   offsets.Set // all of them, not joined yet
	refusal      error       // why the topic has taken no tombstone
	hasAsked     bool        // the erasure has asked the topic to take a tombstone
}

func (k *keyState) noteTombstone(offset uint64) {
	k.tombstones = offsets.Extend(k.tombstones, offset)
	k.tombstoneEnd = max(k.tombstoneEnd, offset+1)
}

// needsTombstone is false for a key that is absent or deleted: a tombstone would only store it for longer.
func (t *topic) needsTombstone() bool {
	return t.info.HasKeys() && t.key.recordEnd > max(t.key.tombstoneEnd, t.lowest)
}

// hasStuckTombstone reports whether the key is deleted, but its tombstone would stay until the partition gets another record.
// A second tombstone is such a record, and both then expire.
func (t *topic) hasStuckTombstone() bool {
	mayAppend := !t.key.hasAsked && !t.info.IsCopy()
	return mayAppend && t.key.tombstoneEnd > 0 && t.info.TombstonesAwaitRecord()
}

// searchKey looks at the key's records that are new to the plan.
func (p *partitionPlan) searchKey(ctx context.Context, level int) error {
	t := p.topics[level]
	return p.readKey(ctx, t, p.selection.Key, offsets.Range{First: t.searched, Next: t.next()}, func(r stored) {
		if record.IsTombstone(r.data) {
			t.key.noteTombstone(r.offset)
			if r.offset < t.cut && r.hasHeaders() { // an erasure removes them, and leaves the tombstone
				t.pending = offsets.Extend(t.pending, r.offset)
			}
		} else if r.offset < t.cut || p.isCopy(level, r) {
			t.pending = offsets.Extend(t.pending, r.offset)
			t.key.recordEnd = max(t.key.recordEnd, r.offset+1)
		}
	})
}

func (r stored) hasHeaders() bool { return len(record.WithoutAnyHeader(r.data)) < len(r.data) }

// noteKey leaves the key's hash to the copies of each topic that has dropped records, since a copy may still have them.
// A hash confirms a guess, so the other topics store none.
func (p *partitionPlan) noteKey(ctx context.Context) error {
	if err := p.refresh(); err != nil { // the topics may have dropped records during the search
		return err
	}
	for _, t := range p.topics {
		key := manifest.ErasedKey{Hash: record.HashKey(p.selection.Key), Before: record.Offset(min(t.lowest, t.cut))}
		if t.exists() && p.catalog.Visibility(&t.info).IsSparse() {
			key.Before = record.Offset(t.cut)
		}
		if key.Before == 0 {
			continue
		}
		if err := p.leader.NoteKey(ctx, t.Partition, key); err != nil {
			return err
		}
	}
	return nil
}

// deleteKey appends a tombstone if t needs one. A topic that is sealed, a copy, or short of space refuses it. Its values must be
// erased all the same, so only checkKeyDeleted reports the error. After an unknown outcome, the next search finds any tombstone.
func (p *partitionPlan) deleteKey(ctx context.Context, t *topic) {
	if !t.needsTombstone() && !t.hasStuckTombstone() {
		return
	}
	t.key.hasAsked = true
	offset, err := p.leader.DeleteKey(ctx, t.Partition, p.selection.Key)
	t.key.refusal = err
	if err == nil {
		t.key.noteTombstone(offset)
		// The tombstone also deletes what was appended since the search, so the next search must erase that.
		t.cut = offset
	}
}

// releaseTombstone erases the key's tombstone if it is the last record of a compacted partition, which would otherwise keep
// it for ever. It remains a tombstone, and can then expire.
func (p *partitionPlan) releaseTombstone(ctx context.Context, t *topic) error {
	end := t.key.tombstoneEnd
	isLast := end > 0 && end >= t.next()
	if !isLast || t.info.Config.Keys != record.KeysNewest {
		return nil
	}
	return p.leader.Erase(ctx, t.Partition, offsets.Set{{First: end - 1, Next: end}})
}

// checkKeyDeleted returns an error if the plan leaves placeholders with the key, and no tombstone that removes them.
func (p *partitionPlan) checkKeyDeleted() error {
	var errs []error
	for _, t := range p.topics {
		var remedy string
		switch {
		case !t.needsTombstone():
			continue
		case t.info.IsCopy():
			remedy = "it is a mirror's copy, so erase the key in its source. If the copy is stopped, promote it and erase there, or delete it"
		case t.key.refusal != nil:
			remedy = "erase again once it takes a tombstone: " + p.leader.Explain(t.key.refusal)
		default: // the plan has not run
			continue
		}
		errs = append(errs, fmt.Errorf("the erasure removes the values, but their placeholders in topic %s keep the key; %s", t.Shown, remedy))
	}
	return errors.Join(errs...)
}
