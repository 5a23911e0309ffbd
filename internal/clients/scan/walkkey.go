package scan

import (
	"cmp"
	"context"
	"errors"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// SkipToKey reports whether the indexes show that the filter's key is in at most one of count partitions, and if so moves a new
// walk there. The walk then has the key's records in their order, and reads no others. A Whole would read all records.
//
// get calls Keys.Get with the bare name. That fails if a cut may have deleted the key's tombstone in another partition. After
// any failure, a Whole is to read the topic: it needs no index, and reports whatever else is wrong.
func (w *Walk) SkipToKey(ctx context.Context, count uint32, get func(context.Context, *logv1.GetKeyRequest) error) bool {
	key := []byte(w.Query.Filter.Key)
	if len(key) == 0 {
		return false
	}
	id := w.Query.TopicID
	holder, isHeld := count-1, false
	for partition := range count {
		page, err := firstOfKey(ctx, w.SourceOf(record.PartitionName(w.Topic, int(partition))), key)
		if err != nil {
			return false
		}
		partitionID, _ := varint(page, keyPageTopicID)
		id = cmp.Or(id, partitionID)
		more, _ := varint(page, keyPageMore)
		if more == 0 && field(page, keyPageRecords, protowire.BytesType) == nil {
			continue
		}
		if isHeld {
			return false
		}
		holder = partition
		isHeld = true
	}
	err := get(ctx, &logv1.GetKeyRequest{Topic: w.Topic, Key: key, TopicId: id})
	if err != nil && apierr.ReasonOf(err) != apierr.ReasonKeyNotFound {
		return false
	}
	w.Query.TopicID = id
	w.At = Bookmark{Partition: holder, IsLast: true}
	return true
}

// firstOfKey returns an encoded page with the oldest record of a key in one partition, if there is any.
func firstOfKey(ctx context.Context, src Source, key []byte) ([]byte, error) {
	index, ok := src.(Index)
	if !ok {
		return nil, errors.ErrUnsupported
	}
	req := &logv1.ReadKeyRangeRequest{Key: key, Limit: 1, WithDeleted: true, Strict: true}
	page, err := index.ReadKey(ctx, req)
	if outside, ok := asOutOfRange(err); ok {
		req.Offset = outside.Lowest
		return index.ReadKey(ctx, req)
	}
	return page, err
}
