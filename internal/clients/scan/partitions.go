package scan

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

// AsPartitioned returns the refusal of a bare name, if err is one.
func AsPartitioned(err error) (apierr.Partitioned, bool) {
	info, _ := apierr.From(err)
	return errors.AsType[apierr.Partitioned](info.Err())
}

// IsMissingLetterRow reports whether err is about a partition of dead letters that has never had a queue, and so counts as empty.
func IsMissingLetterRow(topic string, partition uint32, err error) bool {
	return partition > 0 && strings.HasSuffix(topic, record.DeadSuffix) && apierr.ReasonOf(err) == apierr.ReasonTopicNotFound
}

// HasOffsets reports whether q makes sense for only one partition.
func (q *Query) HasOffsets() bool {
	return q.From.Exact || q.Clean != nil || q.Until != nil && q.Until.Exact
}

// Walk scans all partitions of a topic, one after the other. It resolves the query for each when it gets there.
// It keeps no order between partitions, so it serves only a key that lies in one.
type Walk struct {
	Topic string // the bare name
	Query Query  // without offsets; its TopicID is that of partition 0, which Read sets
	At    Bookmark
	// SourceOf returns the Source for a name. Read uses only the last one. Probe on the bare name needs no leader.
	SourceOf func(name string) Source
	Count    uint32 // of partitions; Read sets it
}

// IsFinished reports whether Read has passed the last partition.
func (w *Walk) IsFinished() bool { return w.At.Partition >= w.Count }

// Memory is like Scan.Memory.
func (w *Walk) Memory() int {
	if w.Query.Newest {
		return windowMemory
	}
	return 0
}

// Read is like Scan.Read. A Walk with the resulting Query and At resumes after the page.
func (w *Walk) Read(ctx context.Context, page Page, each func(partition uint32, response []byte) error) error {
	if err := w.recount(ctx); err != nil {
		return err
	}
	left := page.budget()
	for !w.IsFinished() {
		hasMore, err := w.readPartition(ctx, left, each)
		if err != nil || hasMore {
			return err
		}
		if w.At.IsLast {
			w.At = Bookmark{Partition: w.Count}
			return nil
		}
		w.At = Bookmark{Partition: w.At.Partition + 1}
		if w.IsFinished() {
			// The topic may have grown, or been replaced, since the last count.
			if err := w.recount(ctx); err != nil {
				return err
			}
		}
	}
	return nil
}

// recount takes the count from a refused read. Unlike GetOffsets, that checks the topic's id, and waits for the caller's session.
func (w *Walk) recount(ctx context.Context) error {
	err := w.SourceOf(w.Topic).Probe(ctx, w.Query.TopicID, math.MaxInt64)
	if refusal, ok := AsPartitioned(err); ok {
		w.Count = max(w.Count, refusal.Partitions)
		return nil
	}
	if _, isSingle := asOutOfRange(err); isSingle {
		return apierr.TopicNotFound{Topic: w.Topic, Why: "the topic with several partitions was deleted"}
	}
	return err
}

func (w *Walk) readPartition(ctx context.Context, left *Page, each func(uint32, []byte) error) (hasMore bool, _ error) {
	partition := w.At.Partition
	s, err := Open(ctx, w.SourceOf(record.PartitionName(w.Topic, int(partition))), w.At.narrow(w.Query))
	switch {
	case w.At.Rest == nil && IsMissingLetterRow(w.Topic, partition, err):
		return false, nil
	case err != nil:
		return false, err
	}
	if partition == 0 {
		w.Query.TopicID = s.rest.TopicID
	}
	// A full page still passes empty partitions, so that it does not announce a page without records.
	if !left.isFull() {
		err = s.read(ctx, left, func(response []byte) error { return each(partition, response) })
		w.At.Rest = new(s.rest)
	}
	return s.rest.Len() > 0, err
}

// Bookmark is where a Walk continues.
type Bookmark struct {
	Partition uint32
	Rest      *Span // nil: the partition is unread
	// IsLast ends the walk with this partition, which had all records of a key when the walk began. The key's records in other
	// partitions are newer than the range, and would come out of order.
	IsLast bool
}

const lastSuffix = "-last"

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

// String returns partition[.id.first.next[.clean]][-last].
func (b Bookmark) String() string {
	if b.IsLast {
		return Bookmark{Partition: b.Partition, Rest: b.Rest}.String() + lastSuffix
	}
	text := fmt.Sprint(b.Partition)
	if b.Rest == nil {
		return text
	}
	text += fmt.Sprintf(".%d.%d.%d", b.Rest.TopicID, b.Rest.First, b.Rest.Next)
	if b.Rest.Clean != nil {
		text += fmt.Sprintf(".%d", *b.Rest.Clean)
	}
	return text
}

// ParseBookmark is the inverse of Bookmark.String.
func ParseBookmark(text string) (Bookmark, error) {
	var numbers [5]uint64
	place, isLast := strings.CutSuffix(text, lastSuffix)
	fields := strings.SplitN(place, ".", len(numbers))
	for i, field := range fields {
		numbers[i], _ = strconv.ParseUint(field, 10, 64) // a malformed number fails the comparison below
	}
	b := Bookmark{Partition: uint32(numbers[0]), IsLast: isLast}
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
