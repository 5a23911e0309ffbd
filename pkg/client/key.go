package client

import (
	"context"
	"errors"
	"iter"
	"math"

	"github.com/logd-io/logd/internal/clients/scan"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// Key reads and writes the records of one key in a topic. It never changes, and is safe for concurrent use. All its calls
// retry after transient errors until their context ends.
//
// Through a proxy, a read sees at least what this client has written and read before. On a connection to a node, writes
// need the leader, and only a [Key.Linearizable] read is sure to see the writes of other connections.
type Key struct {
	topic        *Topic
	key          []byte
	linearizable bool
	condition    *logv1.KeyCondition
}

// Key returns a key of the topic, which must come from [Client.Topic]. It makes no call. The key is one or more bytes of
// any value. Conditions and deletions need a topic with [TopicSettings.Keys]. In other topics, reads scan all records.
func (t *Topic) Key(key string) Key { return Key{topic: t, key: []byte(key)} }

// Linearizable returns a Key whose reads see every write that was acknowledged to any client before the call. Each costs
// a round trip to the leader. A read for a conditional write does not need that: a stale one only causes a CONFLICT.
func (k Key) Linearizable() Key {
	k.linearizable = true
	return k
}

// Get returns the key's newest record, or fails with KEY_NOT_FOUND. It covers all partitions, unless the topic's handle
// names one.
//
// If many goroutines read a topic at once, their reads share calls, and each gets what it would have got alone. A read
// makes its own call if its context has gRPC metadata or under half a second left, or if [Dial] has got any option but
// [WithToken].
func (k Key) Get(ctx context.Context) (*logv1.Record, error) {
	found, err := k.Find(ctx)
	return found.GetRecord(), err
}

// Find is like Get, but also returns the record's partition if there are several. [Key.IfFound] takes the result.
func (k Key) Find(ctx context.Context) (*logv1.KeyResult, error) {
	return k.topic.client.gets.find(ctx, k)
}

// findAlone is Find with calls of its own.
func (k Key) findAlone(ctx context.Context) (*logv1.KeyResult, error) {
	req := &logv1.GetKeyRequest{Topic: k.topic.name, TopicId: k.topic.id, Key: k.key, Linearizable: k.linearizable, WithTimes: k.topic.withTimes}
	for {
		res, err := retry(ctx, apierr.CanRetryIdempotent, func(ctx context.Context) (*logv1.GetKeyResponse, error) { return k.topic.client.keys.Get(ctx, req) })
		if err != nil {
			return nil, err
		}
		if res.GetRecord() != nil {
			return &logv1.KeyResult{Record: res.GetRecord(), Partition: res.Partition, PartitionId: res.GetPartitionId()}, nil
		}
		if res.GetScanBefore() == 0 {
			return nil, errNoRecord
		}
		// The scan must not continue in a new topic of the same name.
		req.TopicId = res.GetTopicId()
		req.ScanBefore = res.GetScanBefore()
	}
}

// ErrKeyDeleted ends a [Key.History] if records that it has yielded were deleted meanwhile.
var ErrKeyDeleted = errors.New("the key was deleted while its history was read: discard those records, and read it from the beginning")

// HistoryOptions are the options of [Key.HistoryWith].
type HistoryOptions struct {
	// From is the lowest offset to yield. To resume after a snapshot, pass the offset of its last record, and skip that
	// record. If it does not come first, it was deleted, and the snapshot is outdated.
	From uint64
	// Bookmark, if not empty, replaces From and Since. It is that of the first record to yield, from [Key.FindHistory].
	// A snapshot keeps it beside the offset: in a topic with several partitions, an offset must be from before the growth.
	Bookmark string
	// PageSize is the most records that one call fetches. The default and the limit are 1,000.
	PageSize uint32
	// WithDeleted also yields tombstones, and the deleted or replaced records that await compaction.
	WithDeleted bool
	// Since and Until limit the history like From and Until in a [Range], but may lie outside the topic. A record must
	// meet both Since and From.
	Since, Until Bound
	// NewestFirst reverses the order. From and Since remain the older end.
	NewestFirst bool
}

// History yields the key's records, oldest first, and none if it does not exist. It fetches them in pages, and ends
// after the first error. It covers all partitions, unless the topic's handle names one. It never joins records from before and after a deletion, but fails with [ErrKeyDeleted].
func (k Key) History(ctx context.Context) iter.Seq2[*logv1.Record, error] {
	return k.HistoryWith(ctx, HistoryOptions{})
}

// HistoryWith is [Key.History] with options.
func (k Key) HistoryWith(ctx context.Context, opt HistoryOptions) iter.Seq2[*logv1.Record, error] {
	return func(yield func(*logv1.Record, error) bool) {
		for found, err := range k.FindHistory(ctx, opt) {
			if !yield(found.GetRecord(), err) {
				return
			}
		}
	}
}

// FindHistory is [Key.HistoryWith] with results as from [Key.Find], so [Key.IfFound] takes the newest. If the topic has
// several partitions, each result has its record's partition and bookmark.
func (k Key) FindHistory(ctx context.Context, opt HistoryOptions) iter.Seq2[*logv1.KeyResult, error] {
	return func(yield func(*logv1.KeyResult, error) bool) {
		req, err := retry(ctx, apierr.CanRetryIdempotent, func(ctx context.Context) (*logv1.ReadKeyRangeRequest, error) { return k.firstRequest(ctx, opt) })
		if err != nil {
			yield(nil, err)
			return
		}
		oldest := uint64(math.MaxUint64) // of the yielded records
		for more := true; more; {
			page, err := retry(ctx, apierr.CanRetryIdempotent, func(ctx context.Context) (*logv1.ReadKeyResponse, error) {
				return k.topic.client.keys.ReadRange(ctx, req)
			})
			// The caller would otherwise build a state from records on both sides of a deletion.
			if page.GetDeletedBefore() > oldest && !opt.WithDeleted {
				err = ErrKeyDeleted
			}
			if err != nil {
				yield(nil, err)
				return
			}
			for i, r := range page.GetRecords() {
				oldest = min(oldest, r.GetOffset())
				found := k.placeIn(page, i)
				found.Record = r
				if !yield(found, nil) {
					return
				}
			}
			scan.ContinueKeyRange(req, page)
			more = page.GetMore()
		}
	}
}

// placeIn returns the result for a record of a page, without the record.
func (k Key) placeIn(page *logv1.ReadKeyResponse, i int) *logv1.KeyResult {
	if i < len(page.GetPlaces()) {
		return page.GetPlaces()[i]
	}
	if _, namesPartition := record.ResolveTopic(k.topic.name); namesPartition {
		return new(logv1.KeyResult)
	}
	// The topic may grow before the caller writes the key, and a plain offset would then be refused.
	return &logv1.KeyResult{PartitionId: page.GetTopicId()}
}

// firstRequest returns the request for the first page of a history, with offsets in place of times.
func (k Key) firstRequest(ctx context.Context, opt HistoryOptions) (*logv1.ReadKeyRangeRequest, error) {
	req := &logv1.ReadKeyRangeRequest{
		Topic: k.topic.name, TopicId: k.topic.id, Key: k.key, Linearizable: k.linearizable,
		Limit: opt.PageSize, WithDeleted: opt.WithDeleted, WithTimes: k.topic.withTimes, NewestFirst: opt.NewestFirst, Bookmark: opt.Bookmark,
	}
	err := scan.SetKeyRange(ctx, scanSource{k.topic}, req, opt.Since.at, opt.Until.asEnd())
	req.Offset = max(req.GetOffset(), opt.From)
	return req, err
}
