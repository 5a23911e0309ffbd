package client

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"slices"

	"google.golang.org/grpc"

	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// IfOffset returns a Key whose writes fail with CONFLICT unless the key's newest record has that offset. Like the other
// conditions, it replaces any earlier one, and also expects the id of a [Topic.WithID]. An offset counts within a partition,
// so for a topic with several, name one or use [Key.IfFound].
func (k Key) IfOffset(offset uint64) Key {
	k.condition = &logv1.KeyCondition{TopicId: k.topic.id, Expected: &logv1.KeyCondition_Offset{Offset: offset}}
	return k
}

// IfAbsent returns a Key whose writes fail with CONFLICT if the key exists. A deleted key does not. In a topic with a
// unique queue, a key whose job has ended takes the write too.
func (k Key) IfAbsent() Key { return k.ifExists(false) }

// IfExists returns a Key whose writes fail with CONFLICT unless the key exists.
func (k Key) IfExists() Key { return k.ifExists(true) }

func (k Key) ifExists(exists bool) Key {
	k.condition = &logv1.KeyCondition{TopicId: k.topic.id, Expected: &logv1.KeyCondition_Exists{Exists: exists}}
	return k
}

// IfNewest is IfOffset for a record that the caller has read, or IfAbsent if r is nil. Writes also fail if the record
// was erased after the read, so that they cannot bring its value back.
func (k Key) IfNewest(r *logv1.Record) Key {
	if r == nil {
		return k.IfAbsent()
	}
	k = k.IfOffset(r.GetOffset())
	k.condition.NotErased = !IsErased(r)
	return k
}

// IfFound is IfNewest for a result of [Key.Find] or [Key.FindHistory], and works however many partitions the topic has or gets. Writes fail with
// CONFLICT if any partition has a later record of the key. If found is nil or has no record, it is IfAbsent.
func (k Key) IfFound(found *logv1.KeyResult) Key {
	r := found.GetRecord()
	if r == nil || found.GetPartitionId() == 0 {
		return k.IfNewest(r)
	}
	// No other topic has a partition with this id, so the topic's id would add nothing.
	k.condition = &logv1.KeyCondition{
		Expected: &logv1.KeyCondition_PartitionOffset{PartitionOffset: r.GetOffset()}, PartitionId: found.GetPartitionId(), NotErased: !IsErased(r),
	}
	return k
}

// Append is [Client.AppendKeys] for records of this key. It returns the offset of the last one.
// The topic must exist; see [Topic.Ensure].
func (k Key) Append(ctx context.Context, requestID string, records ...*logv1.Record) (uint64, error) {
	return k.write(ctx, requestID, k.Part(records...))
}

// Delete is [Client.AppendKeys] for a tombstone, and returns its offset. The key's records leave Get and History at once,
// and the topic with its next compaction. The key need not exist.
func (k Key) Delete(ctx context.Context, requestID string) (uint64, error) {
	return k.write(ctx, requestID, k.DeletePart())
}

func (k Key) write(ctx context.Context, requestID string, part *logv1.KeyRecords) (uint64, error) {
	if len(k.key) == 0 { // a batch would take it for a part without a key
		return 0, apierr.Invalid{Field: "key", Why: "is empty"}
	}
	offsets, err := k.topic.client.AppendKeys(ctx, requestID, part)
	if err != nil {
		return 0, err
	}
	return offsets[0], nil
}

// Part returns records for the key, with its condition, as a part of [Client.AppendKeys]. The records need no Key of their
// own. With the empty key and no condition they keep their own, so a batch can also carry plain records for any topic.
func (k Key) Part(records ...*logv1.Record) *logv1.KeyRecords {
	return &logv1.KeyRecords{Topic: k.topic.name, Key: k.key, Condition: k.condition, Records: records}
}

// DeletePart is Part for a tombstone. The caller may set its Timestamp. For one with headers, use [Client.AddJobs].
func (k Key) DeletePart() *logv1.KeyRecords {
	part := k.Part()
	part.Delete = true
	return part
}

// AppendKeys writes all of the parts or none, and returns the offset of each part's last record. Limits, retries and
// request ids are those of [Client.ProduceBatch]. [Client.AppendKeysWith] also returns the partitions.
//
// CONFLICT means that a condition has failed and that nothing was appended, so the caller can read again and decide anew.
// If a conflict follows an attempt with an unknown outcome, the cluster may have forgotten the request id. AppendKeys then
// fails with OUTCOME_UNKNOWN, unless it can read a different record after one that a part expects.
func (c *Client) AppendKeys(ctx context.Context, requestID string, parts ...*logv1.KeyRecords) ([]uint64, error) {
	res, err := c.appendKeys(ctx, requestID, &logv1.AppendKeysRequest{Parts: parts})
	return res.GetOffsets(), err
}

// AppendKeysDone is like AppendKeys, but atomically also finishes an input record, as [Client.ProduceDone] does. After
// CONFLICT the input is still unfinished, and its token is still valid.
func (c *Client) AppendKeysDone(ctx context.Context, requestID, done string, parts ...*logv1.KeyRecords) ([]uint64, error) {
	if done == "" {
		// The server would append the output without finishing the input.
		return nil, errNoDone
	}
	res, err := c.appendKeys(ctx, requestID, &logv1.AppendKeysRequest{Parts: parts, Done: done})
	return res.GetOffsets(), err
}

func (c *Client) appendKeys(ctx context.Context, requestID string, req *logv1.AppendKeysRequest) (*logv1.AppendKeysResponse, error) {
	res, err := produceOnce(ctx, cmp.Or(requestID, rand.Text()), func(ctx context.Context, opt grpc.CallOption) (*logv1.AppendKeysResponse, error) {
		return c.keys.Append(ctx, req, opt)
	}, func(ctx context.Context, _ apierr.Info) bool {
		// The cluster checks a done token before the conditions, and an earlier attempt would have used it up.
		return req.GetDone() != "" || c.isOvertaken(ctx, req.GetParts())
	})
	if err == nil && len(res.GetOffsets()) != len(req.GetParts()) {
		return nil, fmt.Errorf("the server sent %d offsets for %d parts", len(res.GetOffsets()), len(req.GetParts()))
	}
	return res, err
}

// isOvertaken reports whether another writer's record follows the one that a part expects. If so, no attempt has
// appended the parts, and none will.
func (c *Client) isOvertaken(ctx context.Context, parts []*logv1.KeyRecords) bool {
	return slices.ContainsFunc(parts, func(p *logv1.KeyRecords) bool {
		topic := c.Topic(p.GetTopic())
		var offset uint64
		switch expected := p.GetCondition().GetExpected().(type) {
		case *logv1.KeyCondition_Offset:
			offset = expected.Offset
		case *logv1.KeyCondition_PartitionOffset:
			if _, namesPartition := record.ResolveTopic(p.GetTopic()); namesPartition {
				return false // the record's successor may be in another partition
			}
			topic = topic.WithID(p.GetCondition().GetPartitionId())
			offset = expected.PartitionOffset
		default:
			return false
		}
		key := topic.Key(string(p.GetKey())).Linearizable()
		isKept := false
		for found, err := range key.FindHistory(ctx, HistoryOptions{From: offset, PageSize: 2, WithDeleted: true}) {
			if found.GetBookmark() != "" {
				return false // partitions are compacted one by one, so the record's successor may be gone
			}
			r := found.GetRecord()
			if err != nil || r.GetOffset() != offset {
				return err == nil && isKept && !mayComeFrom(r, parts)
			}
			isKept = true // then so is its successor, since compaction removes a key's records oldest first
		}
		return false
	})
}

func mayComeFrom(found *logv1.Record, parts []*logv1.KeyRecords) bool {
	return IsErased(found) || slices.ContainsFunc(parts, func(p *logv1.KeyRecords) bool {
		return p.GetDelete() && found.GetTombstone() || slices.ContainsFunc(p.GetRecords(), func(own *logv1.Record) bool {
			return isCopy(found, &logv1.Record{Key: found.GetKey(), Value: own.GetValue(), Headers: own.GetHeaders()})
		})
	})
}
