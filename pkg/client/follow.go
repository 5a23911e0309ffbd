package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"

	"google.golang.org/grpc/metadata"

	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/clients/scan"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// RefusedByTLS reports whether a call failed because one side rejects the other's certificate, or does
// not speak TLS. Another attempt would fail the same way.
func RefusedByTLS(err error) bool { return apierr.RefusedByTLS(err) }

// Follow is like Consume, but resumes with the next record after its server stops, restarts or cannot be
// reached. It returns when fn fails, ctx ends or the server refuses the call. It also returns when
// another cluster has replaced the one that it reads, since the same offset is another record there.
func (c *Client) Follow(ctx context.Context, from uint64, fn func(*logv1.Record) error) error {
	return c.Log().Follow(ctx, from, fn)
}

// Follow is [Client.Follow] for the topic. It ends with TOPIC_NOT_FOUND when the topic is deleted,
// also if a new topic has taken the name while the server was away.
//
// From offset 0, Follow reads all partitions, in each key's order. It also goes on when the topic grows. Any other offset
// of a topic that already has several partitions gets PARTITIONED; to resume there, use [Topic.FollowFrom].
func (t *Topic) Follow(ctx context.Context, from uint64, fn func(*logv1.Record) error) error {
	return t.FollowRange(ctx, from, noEnd, fn)
}

// Bookmark is the progress of a reader that stores it itself. The zero value is the topic's lowest offset.
type Bookmark struct {
	TopicID     uint64
	Next        uint64 // the offset at which to resume
	CleanOffset uint64 // how far the topic was compacted when the reader began
	// Partitions is the opaque progress in a topic with several partitions. If it is set, it replaces Next and CleanOffset.
	Partitions string
}

// noOffset is the Next of a Bookmark with Partitions. A program that stores only Next then fails, instead of skipping records.
const noOffset = math.MaxInt64

// FollowFrom is like Follow, for a program that keeps a copy of the topic's state. fn also gets the Bookmark to store
// with the record's effect. FollowFrom fails with TOPIC_NOT_FOUND if the bookmark's topic is gone, and with
// TOMBSTONES_MISSED if deletions after it have expired. Then discard the copy, and begin with the zero Bookmark.
func (t *Topic) FollowFrom(ctx context.Context, from Bookmark, fn func(*logv1.Record, Bookmark) error) error {
	followAll := func(ctx context.Context, q scan.Query) error {
		whole := t.whole(q, false)
		whole.Bookmark = from.Partitions
		return followWhole(ctx, whole, func(step scan.Step, rec *logv1.Record) error {
			return fn(rec, Bookmark{TopicID: whole.Query.TopicID, Next: noOffset, Partitions: step.Bookmark})
		})
	}
	id := cmp.Or(from.TopicID, t.id)
	if from.Partitions != "" {
		return followAll(ctx, scan.Query{TopicID: id})
	}
	r := &reading{next: from.Next, end: noEnd, clean: &from.CleanOffset, isOfFirstPartition: from.Next != noOffset}
	if from.TopicID == 0 {
		now, err := retry(ctx, apierr.CanRetryIdempotent, func(ctx context.Context) (*logv1.TopicOffsetsResponse, error) { return t.offsets(ctx, nil) })
		if _, isPartitioned := scan.AsPartitioned(err); isPartitioned && r.canCoverAllPartitions() {
			r.isOfFirstPartition = from.Next > 0 // the zero Bookmark continues nothing
			return followAll(ctx, r.rest(id))
		}
		if err != nil {
			return err
		}
		id = cmp.Or(id, now.GetTopicId())
		if from.Next == 0 {
			r.next = now.GetLowest()
			r.clean = nil
		}
	}
	return t.WithID(id).follow(ctx, r, func(rec *logv1.Record) error {
		return fn(rec, Bookmark{TopicID: id, Next: r.next, CleanOffset: *r.clean})
	}, followAll)
}

// rest returns the query that continues r in all partitions.
func (r *reading) rest(topicID uint64) scan.Query {
	if !r.isOfFirstPartition { // it has not begun, so offset 0 means the earliest record
		return scan.Query{TopicID: topicID}
	}
	return scan.Query{TopicID: topicID, From: syntax.Start{Offset: r.next, Exact: true}, Clean: r.clean}
}

// follow reads one partition. If the topic has or gets several, it leaves the rest to followAll.
func (t *Topic) follow(ctx context.Context, r *reading, fn func(*logv1.Record) error, followAll func(context.Context, scan.Query) error) error {
	readCtx := ctx // carries the position, which names the cluster, once that is known
	pinCluster := func(position string) {
		if position != "" {
			// A proxy that serves another cluster after its restart refuses this position.
			readCtx = metadata.AppendToOutgoingContext(ctx, record.MetadataPosition, position)
		}
	}
	backoff := newBackoff()
	for !r.isFinished() {
		var fnErr error // the error of fn
		// Without the id, a resumed stream could continue at the same offset of a new topic of that name.
		pinned, err := t.Pin(ctx)
		if err == nil {
			if pinned != t { // Pin has asked a server, which would have refused several partitions
				r.isOfFirstPartition = true
			}
			t = pinned
			err = t.consume(readCtx, r, pinCluster, func(rec *logv1.Record) error {
				backoff.Reset()
				fnErr = fn(rec)
				return fnErr
			})
		}
		var invalid apierr.Invalid
		info, _ := apierr.From(err)
		switch {
		case fnErr != nil, err == nil:
			// An error of fn may look transient, but resuming would skip the record that fn has failed on.
			return fnErr
		case errors.As(info.Err(), &invalid) && invalid.Field == record.MetadataPosition:
			return fmt.Errorf("the followed log no longer exists: %s", invalid.Why)
		case info.Reason == apierr.ReasonPartitioned && r.canCoverAllPartitions():
			return followAll(readCtx, r.rest(t.id))
		}
		if refusal, ok := scan.AsPartitioned(err); ok {
			var first *Topic
			first, err = t.firstPartitionFor(readCtx, r, refusal)
			if err == nil {
				t = first
				continue
			}
		}
		if err := awaitResume(ctx, err, backoff.Next()); err != nil {
			return err
		}
	}
	return nil
}
