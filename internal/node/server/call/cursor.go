package call

import (
	"context"
	"errors"

	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/largerecord"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// CursorScopeOf returns the cursor that a request names. A bare name means all partitions.
func CursorScopeOf(topic, cursor string) catalog.CursorScope {
	row, namesPartition := record.ResolveTopic(topic)
	return catalog.CursorScope{Consumer: record.Consumer{Topic: row, Name: cursor}, IsWhole: !namesPartition}
}

// LargeLimit returns the size of the largest record that the caller accepts, or 0 for any. A proxy must have reserved the
// memory. A client has its own limit, which gRPC checks.
func LargeLimit(ctx context.Context) int {
	if CallerOf(ctx).Identity.Role != tlsconf.RoleProxy {
		return 0
	}
	return largerecord.Limit(ctx)
}

// EncodeCursorBatch returns the ConsumeResponse to a Consume with a cursor, and the bytes of its records.
func EncodeCursorBatch(ctx context.Context, req *logv1.TopicConsumeRequest, b *catalog.CursorBatch) (response []byte, size int, _ error) {
	rest := &logv1.ConsumeResponse{Skipped: b.Skipped}
	if b.Done != (record.Mark{}) {
		rest.Done = b.Done.Token()
	}
	capacity := record.MaxDone
	for i := range b.Records {
		rec := &b.Records[i]
		// A large record comes alone, so its refusal holds back no other.
		if err := largerecord.Check(LargeLimit(ctx), b.Done.Topic, rec.Offset, len(rec.Data)); err != nil {
			return nil, 0, err
		}
		size += len(rec.Data)
		capacity += record.Times{IsWanted: req.GetWithTimes()}.ConsumeResponseSize(len(rec.Data), rec.Offset) + 2
	}
	response = make([]byte, 0, capacity)
	for i := range b.Records {
		rec := &b.Records[i]
		times := record.Times{IsWanted: req.GetWithTimes(), Appended: rec.Appended}
		if req.GetMaxRecords() == 0 {
			response = times.AppendConsumeResponse(response, rec.Data, rec.Offset)
			rest.BatchTokens = b.Partitions == 1
			if b.Partitions > 1 {
				rest.Partition = new(uint32(rec.Partition))
				rest.BatchEnd = uint64(rec.Offset + 1) // a stream of this partition alone would break the order
			}
			continue
		}
		response = times.AppendBatchedRecord(response, rec.Data, rec.Offset)
		if b.Partitions > 1 {
			rest.RecordPartitions = append(rest.RecordPartitions, uint32(rec.Partition))
		}
	}
	response, err := proto.MarshalOptions{}.MarshalAppend(response, rest)
	return response, size, err
}

// RefuseCursorRead translates the errors of a catalog.CursorReader for a request with that topic.
func RefuseCursorRead(topics *catalog.Catalog, topic string, err error) error {
	if e, ok := errors.AsType[*catalog.TombstonesMissedError](err); ok {
		if record.BaseTopic(topic) == topic {
			topic = topics.ShownName(record.RowName(topic, e.Partition))
		}
		return apierr.TombstonesMissed{Topic: topic, Offset: uint64(e.Offset), IsRestored: e.IsUndone}
	}
	if e, ok := errors.AsType[*catalog.RevivedKeyError](err); ok {
		return apierr.Partitioned{Topic: e.Topic, Partitions: uint32(e.Partitions), Why: e.Error()}
	}
	if errors.Is(err, catalog.ErrNotIndexed) { // the check for revived keys needs the index
		return apierr.NotRead{Why: ExplainLookup(topic, err)}
	}
	return err
}
