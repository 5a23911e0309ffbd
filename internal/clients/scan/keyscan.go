package scan

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// KeyScan reads the records of a key that lies in one partition of a topic. If the key gets records in other partitions
// meanwhile, it leaves those out: they are newer than its range.
type KeyScan struct {
	Topic string // the bare name
	Query Query  // without offsets; its TopicID is that of partition 0
	At    Bookmark
	// SourceOf returns the Source for a name. Read uses only the last one. Probe on the bare name needs no leader.
	SourceOf func(name string) Source

	Count      uint32 // of partitions; Read sets it
	IsFinished bool   // Read has reached the end of the range
}

// Memory is like Scan.Memory.
func (k *KeyScan) Memory() int {
	if k.Query.Newest {
		return windowMemory
	}
	return 0
}

// Read is like Scan.Read. A KeyScan with the same Query and the resulting At resumes after the page.
func (k *KeyScan) Read(ctx context.Context, page Page, each func(partition uint32, response []byte) error) error {
	if err := k.recount(ctx); err != nil {
		return err
	}
	s, err := Open(ctx, k.SourceOf(record.PartitionName(k.Topic, int(k.At.Partition))), k.At.narrow(k.Query))
	if err != nil {
		return err
	}
	err = s.read(ctx, page.budget(), func(response []byte) error { return each(k.At.Partition, response) })
	k.At.Rest = new(s.rest)
	k.IsFinished = s.rest.Len() == 0
	return err
}

// recount takes the count from a refused read. Unlike GetOffsets, that checks the topic's id, and waits for the caller's session.
func (k *KeyScan) recount(ctx context.Context) error {
	err := k.SourceOf(k.Topic).Probe(ctx, k.Query.TopicID, math.MaxInt64)
	if refusal, ok := AsPartitioned(err); ok {
		k.Count = max(k.Count, refusal.Partitions)
		return nil
	}
	if _, isSingle := asOutOfRange(err); isSingle {
		return apierr.TopicNotFound{Topic: k.Topic, Why: "the topic with several partitions was deleted"}
	}
	return err
}

// Locate reports whether the indexes show that the filter's key is in at most one of count partitions, and if so moves a new
// scan there. That then has the key's records in their order, and reads no others. A Whole would read all records.
//
// get calls Keys.Get with the bare name. That fails if a cut may have deleted the key's tombstone in another partition. After
// any failure, a Whole is to read the topic: it needs no index, and reports whatever else is wrong.
func (k *KeyScan) Locate(ctx context.Context, count uint32, get func(context.Context, *logv1.GetKeyRequest) error) bool {
	key := []byte(k.Query.Filter.Key)
	if len(key) == 0 {
		return false
	}
	id := k.Query.TopicID
	holder, isHeld := count-1, false
	for partition := range count {
		page, err := firstOfKey(ctx, k.SourceOf(record.PartitionName(k.Topic, int(partition))), key)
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
	err := get(ctx, &logv1.GetKeyRequest{Topic: k.Topic, Key: key, TopicId: id})
	if err != nil && apierr.ReasonOf(err) != apierr.ReasonKeyNotFound {
		return false
	}
	k.Query.TopicID = id
	k.At = Bookmark{Partition: holder}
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

// Bookmark is where a KeyScan continues.
type Bookmark struct {
	Partition uint32
	Rest      *Span // nil: the partition is unread
}

// bookmarkSuffix must not change, so that a list goes on across the upgrade of its proxy.
const bookmarkSuffix = "-last"

// narrow returns the query for what remains of b's partition.
func (b Bookmark) narrow(q Query) Query {
	switch {
	case b.Rest != nil:
		q.TopicID = b.Rest.TopicID
		q.From = syntax.Start{Offset: b.Rest.First, Exact: true}
		q.Until = &syntax.Start{Offset: b.Rest.Next, Exact: true}
		q.Clean = b.Rest.Clean
	case b.Partition > 0:
		q.TopicID = 0
	}
	return q
}

// String returns partition[.id.first.next[.clean]]-last.
func (b Bookmark) String() string {
	text := fmt.Sprint(b.Partition)
	if b.Rest == nil {
		return text + bookmarkSuffix
	}
	text += fmt.Sprintf(".%d.%d.%d", b.Rest.TopicID, b.Rest.First, b.Rest.Next)
	if b.Rest.Clean != nil {
		text += fmt.Sprintf(".%d", *b.Rest.Clean)
	}
	return text + bookmarkSuffix
}

// ParseBookmark is the inverse of Bookmark.String.
func ParseBookmark(text string) (Bookmark, error) {
	var numbers [5]uint64
	fields := strings.SplitN(strings.TrimSuffix(text, bookmarkSuffix), ".", len(numbers))
	for i, field := range fields {
		numbers[i], _ = strconv.ParseUint(field, 10, 64) // a malformed number fails the comparison below
	}
	b := Bookmark{Partition: uint32(numbers[0])}
	if len(fields) > 1 {
		b.Rest = &Span{TopicID: numbers[1], First: numbers[2], Next: numbers[3]}
	}
	if len(fields) == len(numbers) {
		b.Rest.Clean = &numbers[4]
	}
	if b.String() != text || b.Partition >= record.MaxPartitions {
		return Bookmark{}, errors.New("malformed bookmark")
	}
	return b, nil
}
