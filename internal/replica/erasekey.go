package replica

import (
	"context"
	"fmt"

	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/wire/record"
)

// SubmitTombstone is Submit for the tombstone of an erasure. id is as for DeleteTopic. It must not use the disk's reserve:
// a nearly full follower would refuse it like any record, and never get the entries behind it that free space.
func (r *Replica) SubmitTombstone(ctx context.Context, topic string, id uint64, key []byte) (*PendingBatch, error) {
	if len(key) > record.MaxBytes {
		return nil, &record.InvalidError{Field: "keys", Why: fmt.Sprintf("%d bytes exceed the record limit of %d bytes", len(key), record.MaxBytes)}
	}
	if err := r.resolveErase(ctx, topic, &manifest.Erase{Topic: id}); err != nil {
		return nil, err
	}
	now := r.stamp()
	part := record.Part{
		Topic: topic, NamesPartition: true, Count: 1, Records: record.AppendToBatch(nil, record.Tombstone(key, now)),
		IsExempt: true, // an append-only topic takes it, and it may expire as a partition's last record
	}
	return r.Submit(Batch{Parts: []record.Part{part}, Count: 1, Timestamp: now})
}
