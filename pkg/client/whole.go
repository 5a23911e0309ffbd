package client

import (
	"context"

	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/clients/scan"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// FollowPartitions is like [Topic.Follow], but begins at any Bound, and also passes each record's partition. That is nil
// unless t has the bare name of a topic with several. BeforeEnd counts in each partition. An offset continues a read from
// before the topic grew: partition 0 from that offset on, and the others from their start. An offset that cannot be from then
// gets PARTITIONED.
func (t *Topic) FollowPartitions(ctx context.Context, from Bound, fn func(partition *uint32, rec *logv1.Record) error) error {
	followAll := func(ctx context.Context, q scan.Query) error {
		return followWhole(ctx, t.whole(q, true), func(step scan.Step, rec *logv1.Record) error { return fn(&step.Partition, rec) })
	}
	r := &reading{next: from.at.Offset, end: noEnd, isOfFirstPartition: true}
	pinned := t
	if !from.at.Exact {
		q := scan.Query{TopicID: t.id, From: from.at}
		s, err := retry(ctx, apierr.CanRetryIdempotent, func(ctx context.Context) (*scan.Scan, error) { return scan.Open(ctx, scanSource{t}, q) })
		if _, isPartitioned := scan.AsPartitioned(err); isPartitioned {
			return followAll(ctx, q)
		}
		if err != nil {
			return err
		}
		r.next = s.Rest().First
		pinned = t.WithID(s.Rest().TopicID)
	}
	return pinned.follow(ctx, r, func(rec *logv1.Record) error { return fn(nil, rec) }, followAll)
}

// whole returns a reader of all partitions. With batches it is faster, but has no bookmark for each record.
func (t *Topic) whole(q scan.Query, withBatches bool) *scan.Whole {
	whole := &scan.Whole{Query: q}
	whole.Source = func(ctx context.Context, first *logv1.TopicConsumeRequest, each func([]byte) error) error {
		request := func() *logv1.TopicConsumeRequest {
			req := proto.CloneOf(first)
			req.WithBatches = withBatches
			req.TopicId = whole.Query.TopicID
			req.AllPartitions.Bookmark = whole.Bookmark // it replaces the start of the range
			return req
		}
		return t.readEncoded(ctx, request, each)
	}
	return whole
}

// wholeSource is a scan.WholeSource for a read that does not resume.
func (t *Topic) wholeSource(ctx context.Context, req *logv1.TopicConsumeRequest, each func([]byte) error) error {
	return t.readEncoded(ctx, func() *logv1.TopicConsumeRequest { return req }, each)
}

// followWhole calls fn with each record of all partitions, and resumes as Follow does. It resumes only between two responses,
// so the bookmark of a batch neither skips nor repeats a record.
func followWhole(ctx context.Context, whole *scan.Whole, fn func(scan.Step, *logv1.Record) error) error {
	backoff := newBackoff()
	for {
		var fnErr error
		err := whole.Follow(ctx, func(step scan.Step) error {
			if step.Response == nil {
				return nil
			}
			var res logv1.ConsumeResponse
			if err := proto.Unmarshal(step.Response, &res); err != nil {
				return err
			}
			backoff.Reset()
			fnErr = fn(step, res.GetRecord())
			return fnErr
		})
		// An error of fn may look transient, but it ends the call.
		if fnErr != nil || err == nil {
			return err
		}
		if err := awaitResume(ctx, err, backoff.Next()); err != nil {
			return err
		}
	}
}
