package client

import (
	"context"
	"math"
	"strings"

	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/clients/scan"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/internal/wire/recorderr"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// Consume calls fn with each record in order, starting at the given offset, and waits for more at the end of the log.
// It returns when fn fails (with fn's error), when ctx ends, or when the stream breaks. A server that stops breaks the
// stream with the code Unavailable. A new call with the offset after the last record skips none and repeats none. fn
// owns the record. Up to 16 small records share 7 KiB of memory, so clone a record if you keep only few of many.
//
// In a topic with keys, offsets have gaps where compaction has removed records, and fn also gets tombstones. A reader
// that is too slow for those fails with TOMBSTONES_MISSED. To keep that check across calls, use [Topic.FollowFrom].
func (c *Client) Consume(ctx context.Context, from uint64, fn func(*logv1.Record) error) error {
	return c.Log().Consume(ctx, from, fn)
}

// Consume is [Client.Consume] for the topic.
func (t *Topic) Consume(ctx context.Context, from uint64, fn func(*logv1.Record) error) error {
	return t.ConsumeRange(ctx, from, noEnd, fn)
}

// Visit is like [Topic.Consume], but only lends each record to fn: the record, its value and its key are overwritten after fn
// returns. That makes it faster for a program that parses or counts records. To keep a record, use proto.Clone.
func (t *Topic) Visit(ctx context.Context, from uint64, fn func(*logv1.Record) error) error {
	return t.VisitRange(ctx, from, noEnd, fn)
}

// VisitRange is Visit for the offsets [from, to). It returns after the last of them.
func (t *Topic) VisitRange(ctx context.Context, from, to uint64, fn func(*logv1.Record) error) error {
	return t.consumeOnce(ctx, &reading{next: from, end: to, lends: true}, fn)
}

// noEnd is the end of a range that has none.
const noEnd = math.MaxUint64

// reading is the progress of a read, which may take several streams.
type reading struct {
	next, end uint64
	clean     *uint64 // the lowest clean offset so far; nil before the first response
	// isOfFirstPartition means that next is known to count in partition 0, as all offsets do until a topic grows.
	isOfFirstPartition bool
	lends              bool // a record is valid only until the callback returns
}

// canCoverAllPartitions reports whether the read may go on in a topic with several partitions. An offset of unknown origin may
// be that of any partition, and would skip or repeat records.
func (r *reading) canCoverAllPartitions() bool {
	return r.end == noEnd && (r.next == 0 || r.isOfFirstPartition)
}

func (r *reading) isFinished() bool { return r.next >= r.end && r.end != noEnd }

// deliver moves past the records or the hole of a response, and calls fn with each record of the range.
func (r *reading) deliver(ctx context.Context, res *logv1.ConsumeResponse, fn func(*logv1.Record) error) error {
	r.isOfFirstPartition = true // a server responds only while the name means one partition
	records := res.GetRecords()
	switch {
	case len(records) > 0:
	case res.GetRecord() != nil: // the server does not know batches
		records = []*logv1.Record{res.GetRecord()}
	case res.GetHoleEnd() == 0:
		return errNoRecord
	default:
		r.next = res.GetHoleEnd()
	}
	// A topic without keys sends no clean offset. It may get keys later, and 0 is right then.
	if r.clean == nil || res.CleanOffset != nil && res.GetCleanOffset() < *r.clean {
		r.clean = new(res.GetCleanOffset())
	}
	for _, rec := range records {
		if err := contextStatus(ctx); err != nil {
			return err
		}
		r.next = rec.GetOffset() + 1
		// After a gap of compacted records, the next record may lie beyond the range.
		if r.next > r.end {
			return nil
		}
		if err := fn(rec); err != nil || r.isFinished() {
			return err
		}
	}
	return nil
}

// contextStatus returns the error of a call whose context has ended, or nil. A stream would first return the records that have arrived.
func contextStatus(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return status.FromContextError(err).Err()
	}
	return nil
}

// consumeOnce is consume for a caller that does not resume. It finishes a range from before a growth.
func (t *Topic) consumeOnce(ctx context.Context, r *reading, fn func(*logv1.Record) error) error {
	var fnErr error
	err := t.consume(ctx, r, func(string) {}, func(rec *logv1.Record) error {
		fnErr = fn(rec)
		return fnErr
	})
	refusal, isPartitioned := scan.AsPartitioned(err)
	if !isPartitioned || fnErr != nil {
		return err
	}
	first, err := t.firstPartitionFor(ctx, r, refusal)
	if err != nil {
		return err
	}
	return first.consume(ctx, r, func(string) {}, fn)
}

// firstPartitionFor returns partition 0 of a topic that has refused r, if that has the whole range. Otherwise its error has
// the remedy.
func (t *Topic) firstPartitionFor(ctx context.Context, r *reading, refusal apierr.Partitioned) (*Topic, error) {
	if r.end == noEnd {
		return nil, recorderr.AmbiguousOffset(refusal, "use FollowFrom, and store its Bookmark")
	}
	if t.id == 0 && !r.isOfFirstPartition {
		return nil, scan.RefuseEnd(refusal)
	}
	id, err := scan.CheckEnd(ctx, t.wholeSource, refusal, t.id, r.end)
	if err != nil {
		return nil, err
	}
	first := t.client.Topic(record.PartitionName(refusal.Topic, 0)).WithID(id)
	first.withTimes = t.withTimes
	return first, nil
}

// consume reads until a stream breaks. It calls onHeader before the first call of fn. onHeader gets the client's position from
// the server's header, or "" if the header has none.
func (t *Topic) consume(ctx context.Context, r *reading, onHeader func(position string), fn func(*logv1.Record) error) error {
	if r.isFinished() {
		return nil
	}
	request := func() *logv1.TopicConsumeRequest { return t.requestFrom(r.next, r.clean) }
	return t.readStream(ctx, request, r.lends, func(stream recordStream) error {
		if stream.canExpire() {
			// After a failure, the read just ends with its token.
			if pinned, err := t.Pin(ctx); err == nil {
				t = pinned
			}
		}
		return r.read(ctx, stream, onHeader, fn)
	})
}

// read is consume for an open stream.
func (r *reading) read(ctx context.Context, stream recordStream, onHeader func(position string), fn func(*logv1.Record) error) error {
	if header, err := stream.Header(); err == nil { // otherwise the first Recv returns the error
		onHeader(strings.Join(header.Get(record.MetadataPosition), ""))
	}
	for !r.isFinished() {
		if err := contextStatus(ctx); err != nil {
			return err
		}
		res := new(logv1.ConsumeResponse)
		if err := stream.receive(res); err != nil {
			return err
		}
		if err := r.deliver(ctx, res, fn); err != nil {
			return err
		}
	}
	return nil
}

// ConsumeRange is Consume for the offsets [from, to). It returns after the last of them.
func (c *Client) ConsumeRange(ctx context.Context, from, to uint64, fn func(*logv1.Record) error) error {
	return c.Log().ConsumeRange(ctx, from, to, fn)
}

// ConsumeRange is [Client.ConsumeRange] for the topic. It finishes a range that existed before the topic got more partitions.
// To begin such a range after the growth, t needs the topic's id. Any other range of several partitions gets PARTITIONED.
func (t *Topic) ConsumeRange(ctx context.Context, from, to uint64, fn func(*logv1.Record) error) error {
	return t.consumeOnce(ctx, &reading{next: from, end: to}, fn)
}

// FollowRange is Follow for the offsets [from, to). It returns after the last of them.
func (c *Client) FollowRange(ctx context.Context, from, to uint64, fn func(*logv1.Record) error) error {
	return c.Log().FollowRange(ctx, from, to, fn)
}

// FollowRange is [Client.FollowRange] for the topic.
func (t *Topic) FollowRange(ctx context.Context, from, to uint64, fn func(*logv1.Record) error) error {
	return t.follow(ctx, &reading{next: from, end: to}, fn, func(ctx context.Context, q scan.Query) error {
		return followWhole(ctx, t.whole(q, true), func(_ scan.Step, rec *logv1.Record) error { return fn(rec) })
	})
}
