// Package scan reads a range of a topic, oldest or newest first, with an optional filter. The HTTP API, logd consume and
// the Go client share it.
// A filter with a key uses the topic's index where it can, with the same results.
//
// Open resolves the range to offsets and a topic id. From then on, appends do not change the range, and a topic that
// is deleted and created again ends the scan with TOPIC_NOT_FOUND. Each Read takes a page from one end of the range.
// What remains is again a range, so a client can resume at any server, and no server keeps state for it.
//
// A Scan reads one partition. A Whole reads all partitions of a topic through one stream.
//
// Records stay encoded as ConsumeResponses. A filter is then cheap, and memory is easy to bound: a decoded record with
// many headers can take a hundred times its encoded size.
package scan

import (
	"cmp"
	"context"
	"errors"
	"math"

	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/wire/apiconf"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// Source makes the calls for one topic name.
type Source interface {
	// Offsets calls GetOffsets with apiconf.OffsetsRequest. The response may come from a follower that lags.
	Offsets(ctx context.Context, at *syntax.Start) (*logv1.TopicOffsetsResponse, error)
	// Probe calls Consume and discards the record. OFFSET_OUT_OF_RANGE must have the leader's offsets.
	Probe(ctx context.Context, topicID, offset uint64) error
	// Stream passes every encoded ConsumeResponse of s, which is not empty, to each. It asks for holes, and sends s.Clean.
	// It stops when each fails, as that does at the end of s. A response is valid only until each returns.
	// It sends maxRecords, after which each fails too.
	Stream(ctx context.Context, s Span, maxRecords uint32, each func(response []byte) error) error
}

// Span is the offsets [First, Next) of the topic with that id.
type Span struct {
	TopicID, First, Next uint64
	// Clean is the lowest clean offset of the reads that led up to First. It is nil before the first, and without keys.
	Clean *uint64
}

// After returns what remains of s after an encoded ConsumeResponse of its stream.
func (s Span) After(response []byte) Span {
	next, _ := offsetAfter(response)
	s.First = min(next, s.Next)
	if clean, ok := varint(response, responseClean); ok && (s.Clean == nil || clean < *s.Clean) {
		s.Clean = new(clean)
	}
	return s
}

// Len returns the number of offsets in s.
func (s Span) Len() uint64 { return s.Next - s.First }

// Query selects records. From is the older end in either order. A time in From or Until is an append time.
type Query struct {
	TopicID uint64 // 0: whichever topic has the name
	From    syntax.Start
	Until   *syntax.Start // exclusive; nil: the end of the topic
	Newest  bool          // newest first
	Filter  Filter
	Clean   *uint64 // that of Rest, to resume a scan
}

// Scan is a range that is being read. It is not safe for concurrent use.
type Scan struct {
	src     Source
	index   Index // nil: streams read the range
	query   Query
	matcher *Matcher
	rest    Span
	// isAnchored means that the caller has named rest.First, or has read up to it. To skip records that retention has
	// deleted there would leave a gap.
	isAnchored bool
	window     uint64 // newest first: how many offsets the next stream reads
	holes      uint64 // newest first: how many of the passed offsets had no record
	hasKeys    bool
	stable     *uint64 // the first open record of a transaction, if a node has reported one
	overflow   uint64  // newest first: the offset at which a window last overflowed, or 0
}

// Open resolves q. It returns OFFSET_OUT_OF_RANGE if From is an offset beyond the topic's end or, oldest first, one that
// retention has deleted. Other bounds are moved into the topic. If Until is not after From, the range is empty.
//
// A range up to the end has all plain and committed records that exist by now, also those behind an open one.
func Open(ctx context.Context, src Source, q Query) (*Scan, error) {
	until := syntax.Start{FromEnd: true}
	if q.Until != nil {
		until = *q.Until
	}
	got, err := offsetsFor(ctx, src, q.From)
	if err != nil {
		return nil, err
	}
	topic := Span{got.GetTopicId(), got.GetLowest(), got.GetNext(), nil}
	id := cmp.Or(q.TopicID, topic.TopicID)
	isOtherTopic := id != topic.TopicID
	stable := got.Stable
	first := apiconf.OffsetOf(q.From, got)
	end := RangeEnd(got)
	if q.From == (syntax.Start{FromEnd: true}) { // the caller wants only new records
		end = first
	}
	next := until.Resolve(topic.First, end, 0)
	if !until.Time.IsZero() || until.Last > 0 {
		got, err = offsetsFor(ctx, src, until)
		if err != nil {
			return nil, err
		}
		next = apiconf.OffsetOf(until, got)
		isOtherTopic = isOtherTopic || got.GetTopicId() != id
	}
	// A node that has nothing as new as From cannot place it among the records that it lacks, so its own end applies.
	isUnplaced := !q.From.Time.IsZero() && first == topic.Next
	beginsOutside := first < topic.First || first > topic.Next
	endsOutside := until.Exact && next > topic.Next && !isUnplaced
	// The offsets may be those of a follower that lags. Trusting them would refuse or cut a range that exists.
	if isOtherTopic || beginsOutside || endsOutside {
		topic, err = askLeader(ctx, src, id)
		if err != nil {
			return nil, err
		}
		// The offset for a time came from the other topic, and means nothing in this one.
		if isOtherTopic && (!q.From.Time.IsZero() || !until.Time.IsZero()) {
			return nil, apierr.NotRead{Why: "a node still has an earlier topic of this name"}
		}
		// The leader's error tells nothing of holes and open records, so what the node has found out about those stays.
		if isOtherTopic || stable == nil || first > got.GetNext() {
			end = topic.Next
		}
		if isOtherTopic || q.From.Last == 0 && stable == nil {
			first = q.From.Resolve(topic.First, topic.Next, first)
		}
		if isOtherTopic || until.Last == 0 {
			next = until.Resolve(topic.First, end, next)
		}
	}
	if !until.Exact {
		next = min(next, end)
	}
	wouldSkip := first < topic.First && !q.Newest // a caller that resumes must learn of the gap
	if q.From.Exact && (first > topic.Next || wouldSkip) {
		return nil, apierr.OutOfRange{Offset: first, Lowest: topic.First, Next: topic.Next}
	}
	first = max(first, topic.First)
	rest := Span{id, first, max(first, min(next, topic.Next)), q.Clean}
	s := &Scan{query: q, matcher: q.Filter.Matcher(), rest: rest, isAnchored: q.From.Exact, window: firstWindow, stable: stable}
	s.SetSource(src)
	return s, nil
}

// offsetsFor returns the topic's offsets as some node has them, with what apiconf.OffsetOf needs for the given point.
func offsetsFor(ctx context.Context, src Source, at syntax.Start) (*logv1.TopicOffsetsResponse, error) {
	got, err := src.Offsets(ctx, &at)
	if err != nil {
		return nil, err
	}
	if !at.Time.IsZero() && got.AtTime == nil {
		return nil, errors.New("the server cannot look up offsets by time")
	}
	return got, nil
}

// RangeEnd returns the offset at which a range of a whole partition ends, as the node has decided it.
func RangeEnd(offsets *logv1.TopicOffsetsResponse) uint64 {
	return *cmp.Or(offsets.RangeEnd, &offsets.Next)
}

// ReadableEnd returns the offset up to which a reader gets records without waiting: the first open record of a transaction, or
// else the topic's next offset.
func ReadableEnd(offsets *logv1.TopicOffsetsResponse) uint64 {
	if offsets != nil && offsets.Stable != nil {
		return offsets.GetStable()
	}
	return offsets.GetNext()
}

// askLeader returns the topic's current offsets. They are in the error for a read beyond every topic's end.
func askLeader(ctx context.Context, src Source, topicID uint64) (Span, error) {
	err := src.Probe(ctx, topicID, math.MaxInt64)
	if outside, ok := asOutOfRange(err); ok {
		return Span{topicID, outside.Lowest, outside.Next, nil}, nil
	}
	return Span{}, cmp.Or(err, errors.New("the server did not report the end of the topic"))
}

func asOutOfRange(err error) (apierr.OutOfRange, bool) {
	info, _ := apierr.From(err)
	return errors.AsType[apierr.OutOfRange](info.Err())
}

// SetSource makes the scan go on with another name of the same partition, such as orders:0 after orders has grown.
func (s *Scan) SetSource(src Source) {
	s.src = src
	if s.query.Filter.Key != "" {
		s.index, _ = src.(Index)
	}
}

// Rest returns the part of the range that is unread. A Query with its offsets and its id resumes the scan.
func (s *Scan) Rest() Span { return s.rest }

// MayHaveHoles reports whether the topic has keys. That is known in the callback of the first record.
func (s *Scan) MayHaveHoles() bool { return s.hasKeys }

// RestAfter returns what Rest will be after n more records, if there is no filter and no hole. Retention can move the range
// until the first record arrives, so ask in the callback of that record, and count it.
func (s *Scan) RestAfter(n uint64) Span {
	rest := s.rest
	n = min(n, rest.Len())
	if s.query.Newest {
		rest.Next -= n
	} else {
		rest.First += n
	}
	return rest
}
