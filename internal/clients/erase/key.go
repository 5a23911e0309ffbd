package erase

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/grpc"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// keyState is what a topic stores of the selected key. Placeholders in a topic with keys keep the key, so only a tombstone and
// compaction remove it.
type keyState struct {
	recordEnd    uint64  // the offset after the newest record to erase
	tombstoneEnd uint64  // the offset after the newest tombstone
	tombstones   []Range // all of them, not joined yet
	refusal      error   // why the topic has taken no tombstone
	hasAsked     bool    // the erasure has asked the topic to take a tombstone
}

func (k *keyState) noteTombstone(offset uint64) {
	k.tombstones = extend(k.tombstones, offset)
	k.tombstoneEnd = max(k.tombstoneEnd, offset+1)
}

func (t *topic) hasKeys() bool { return t.info.GetKeys() != logv1.KeyMode_KEY_MODE_UNSPECIFIED }

// needsTombstone is false for a key that is absent or deleted: a tombstone would only store it for longer.
func (t *topic) needsTombstone() bool {
	return t.hasKeys() && t.key.recordEnd > max(t.key.tombstoneEnd, t.info.GetLowest())
}

// hasStuckTombstone reports whether the key is deleted, but its tombstone would stay until the partition gets another record.
// A second tombstone is such a record, and both then expire.
func (p *partitionPlan) hasStuckTombstone(t *topic) bool {
	mayAppend := !t.key.hasAsked && p.selection.Ends == nil
	return mayAppend && t.key.tombstoneEnd > 0 && t.info.GetTombstonesAwaitRecord()
}

// searchKey looks at the key's records that are new to the plan.
func (p *partitionPlan) searchKey(ctx context.Context, level int) error {
	t := p.topics[level]
	return p.cluster.readKey(ctx, t.info, p.selection.Key, Range{t.searched, t.info.GetNext()}, func(r *logv1.Record) {
		if offset := r.GetOffset(); r.GetTombstone() {
			t.key.noteTombstone(offset)
			if offset < t.cut && len(r.GetHeaders()) > 0 { // an erasure removes them, and leaves the tombstone
				t.pending = extend(t.pending, offset)
			}
		} else if offset < t.cut || p.isCopy(level, r) {
			t.pending = extend(t.pending, offset)
			t.key.recordEnd = max(t.key.recordEnd, offset+1)
		}
	})
}

// deleteKey appends a tombstone if t needs one. A mirror's target gets its tombstones from the source. A topic that is sealed,
// a copy, or short of space refuses it. Its values are erased all the same.
func (p *partitionPlan) deleteKey(ctx context.Context, t *topic) error {
	isNeeded := t.needsTombstone() || p.hasStuckTombstone(t)
	if !isNeeded || p.selection.Ends != nil {
		return nil
	}
	t.key.hasAsked = true
	attempt := func(ctx context.Context, req *logv1.EraseRequest, _ ...grpc.CallOption) (*logv1.EraseResponse, error) {
		resp, err := p.cluster.topics().Erase(ctx, req)
		if info, _ := apierr.From(err); info.Reason == apierr.ReasonInvalid || info.Metadata[apierr.KeyDisk] != "" || info.Metadata[apierr.KeyLimit] == "retain_size" {
			// An error would end or stall the erasure, and leave the values. checkKeyDeleted reports the refusal.
			t.key.refusal = err
			return resp, nil
		}
		return resp, err
	}
	resp, err := call(ctx, p.cluster, attempt, &logv1.EraseRequest{Topic: t.name, TopicId: t.info.GetId(), DeleteKey: p.selection.Key})
	if err != nil {
		return fmt.Errorf("delete the key in topic %s: %w", t.name, err)
	} else if resp != nil {
		t.key.noteTombstone(resp.GetTombstoneOffset())
		// The tombstone also deletes what was appended since the search, so the next search must erase that.
		t.cut = resp.GetTombstoneOffset()
	}
	return nil
}

// releaseTombstone erases the key's tombstone if it is the last record of a compacted partition, which would otherwise keep
// it for ever. It remains a tombstone, and can then expire.
func (p *partitionPlan) releaseTombstone(ctx context.Context, t *topic) error {
	end := t.key.tombstoneEnd
	isLast := end > 0 && end >= t.info.GetNext()
	if !isLast || t.info.GetKeys() != logv1.KeyMode_KEY_MODE_NEWEST {
		return nil
	}
	return p.erase(ctx, t, Offsets{{end - 1, end}})
}

// checkKeyDeleted returns an error if Run has left placeholders with the key, and no tombstone that removes them.
func (p *partitionPlan) checkKeyDeleted() error {
	var errs []error
	for _, t := range p.topics {
		if !t.needsTombstone() {
			continue
		}
		why := errors.New("the copy lacks the tombstone. If it is stopped, promote it and erase there, or delete it with all its records; otherwise delete the key in the source, and erase again")
		if t.key.refusal != nil {
			why = fmt.Errorf("erase again once it takes a tombstone: %w", t.key.refusal)
		}
		errs = append(errs, fmt.Errorf("the values are erased, but their placeholders in topic %s keep the key; %w", t.name, why))
	}
	return errors.Join(errs...)
}
