package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/wire/batched"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/internal/wire/topiclist"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// Cursor is a bookmark in a topic, which the cluster keeps for a program that handles one record after
// the other. It needs a proxy or the leader, and is safe for concurrent use.
//
// On a topic's bare name, it reads all partitions in the order of their appends, also while the topic grows. If there are
// several, each response names its partition. The cursor has one reader at a time, and others wait as standbys. On a
// partition's name, readers share the cursor, and may get the same records.
type Cursor struct {
	client      *Client
	topic, name string
	withTimes   bool
}

// Cursor returns the cursor with that name. It makes no call: the first read creates the cursor at the
// topic's lowest offset. The topic must come from [Client.Topic].
func (t *Topic) Cursor(name string) *Cursor { return &Cursor{t.client, t.name, name, t.withTimes} }

// Next makes one call, which returns the next record. The token done is the field Done of the previous response, or empty
// to begin at the cursor's offset. The cluster commits the cursor up to that token within about 100 ms. If no record
// arrives within the given waiting time, the response has no record. It then has Standby if another reader has the cursor.
//
// A record gives its reader the turn until its next call or commit, for at most 30 seconds. A call with neither token nor
// waiting time only looks: it waits for no other reader, and none waits for it.
func (c *Cursor) Next(ctx context.Context, done string, wait time.Duration) (*logv1.ConsumeResponse, error) {
	if err := checkNames(c.topic, c.name, false); err != nil {
		return nil, err
	}
	return c.client.topics.Consume(ctx, &logv1.TopicConsumeRequest{Topic: c.topic, Cursor: c.name, Done: done, WaitMs: millis(wait), WithTimes: c.withTimes})
}

// Commit moves the cursor past the record that came with the token done, and returns when that is durable. It retries
// the call after transient errors until ctx ends. After a rewind or a change of owner it fails with CURSOR_MOVED,
// and also if the record was lost because disks were restored.
func (c *Cursor) Commit(ctx context.Context, done string) error {
	_, err := retry(ctx, apierr.CanRetryIdempotent, func(ctx context.Context) (*logv1.CommitResponse, error) {
		return c.client.topics.Commit(ctx, &logv1.CommitRequest{Topic: c.topic, Cursor: c.name, Done: done})
	})
	return err
}

// Each calls fn with each record from the cursor on, and commits the record if fn returns nil. After a crash the last
// records may be delivered again. [Client.ProduceDone] prevents that, and fn may return ProduceDone's error unchanged.
// If fn takes longer than 30 seconds, a standby gets the same record. [Cursor.EachBatch] and [Cursor.Follow] have no such limit.
//
// Each waits for the topic to be created, outlives restarts of servers, and follows a rewind. It returns
// when fn fails, ctx ends, the cursor is deleted or the server refuses the call. Before that, it takes up
// to 15 seconds to make its last commit durable.
func (c *Cursor) Each(ctx context.Context, fn func(*logv1.ConsumeResponse) error) error {
	for {
		done, err := c.each(ctx, fn)
		if !c.isMoved(err) {
			return c.commitLast(ctx, done, err)
		}
		if err := c.checkExists(ctx); err != nil {
			return err
		}
		if err := wait.Sleep(ctx, minPause); err != nil { // fn may return the same error again
			return err
		}
	}
}

// each is Each up to the first error. It also returns the done token of the last handled record.
func (c *Cursor) each(ctx context.Context, fn func(*logv1.ConsumeResponse) error) (done string, _ error) {
	for hadResponse := false; ; hadResponse = true {
		res, err := retry(ctx, retryPredicate(hadResponse), func(ctx context.Context) (*logv1.ConsumeResponse, error) {
			return c.Next(ctx, done, longPoll)
		})
		if err = cmp.Or(ctx.Err(), err); err != nil {
			return done, err
		}
		if res.GetRecord() == nil && res.GetSkipped() > 0 {
			continue // an uncommitted gap is reported again with the next record, also after a restart
		}
		if err := c.deliver(res, fn); err != nil {
			return done, err
		}
		// The next call commits the token, so it moves only after fn has succeeded.
		done = res.GetDone()
	}
}

// retryPredicate returns a predicate for the errors that a loop retries. Once the loop has had a response, a missing
// topic must have been deleted.
func retryPredicate(hadResponse bool) func(error) bool {
	if hadResponse {
		return canReadCursorAgain
	}
	return isWorthWaiting
}

// deliver calls fn if res has a record, and returns fn's error. ALREADY_DONE for this cursor counts as success.
func (c *Cursor) deliver(res *logv1.ConsumeResponse, fn func(*logv1.ConsumeResponse) error) error {
	if res.GetRecord() == nil {
		return nil
	}
	if err := fn(res); !c.hasReason(err, apierr.ReasonAlreadyDone) {
		return err
	}
	return nil
}

// commitLast commits the last done token of a loop that is ending. It returns cause, the error that ended the loop,
// joined with the commit's error if the commit fails.
func (c *Cursor) commitLast(ctx context.Context, done string, cause error) error {
	if done == "" {
		return cause
	}
	// The end of ctx is the usual reason to stop. Without this commit, handled records would come again.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), finalCallTimeout)
	defer cancel()
	if err := c.Commit(ctx, done); err != nil && !c.isMoved(err) {
		return errors.Join(cause, fmt.Errorf("the last commit failed: %w", err))
	}
	return cause
}

func (c *Cursor) isMoved(err error) bool { return c.hasReason(err, apierr.ReasonCursorMoved) }

// hasReason reports whether err has that reason and concerns this cursor. The caller's function may return the errors
// of other cursors and queues, which are failures like any other. If err joins several errors, all of them must match.
// Otherwise one matching error would hide a real failure.
func (c *Cursor) hasReason(err error, reason apierr.Reason) bool {
	if joined, ok := errors.AsType[joinedError](err); ok {
		return !slices.ContainsFunc(joined.Unwrap(), func(err error) bool { return !c.hasReason(err, reason) })
	}
	info, _ := apierr.From(err)
	topic := cmp.Or(info.Topic(), c.topic)
	isOwnTopic := topiclist.IsSameRow(topic, c.topic) || record.BaseTopic(topic) == c.topic
	return info.Reason == reason && isOwnTopic && cmp.Or(info.Metadata[apierr.KeyName], c.name) == c.name
}

// joinedError is an error with several causes, as errors.Join returns it.
type joinedError interface {
	error
	Unwrap() []error
}

// checkExists fails if the cursor was deleted. A loop that continued would create it, and redeliver the whole topic.
func (c *Cursor) checkExists(ctx context.Context) error {
	_, err := retry(ctx, apierr.CanRetryIdempotent, c.Describe)
	return cmp.Or(ctx.Err(), err)
}

// FollowOptions are the options of [Cursor.Follow].
type FollowOptions struct {
	// Exclusive waits until no other exclusive stream owns the cursor. A stream that loses the cursor
	// waits again, and its commits fail with CURSOR_MOVED. On a topic's bare name, every stream is exclusive.
	Exclusive bool
	// TakeOver replaces the owner at once. It implies Exclusive, and applies only once: after losing the cursor,
	// Follow waits like any standby.
	TakeOver bool
	// TakeOverAfter replaces a hung owner, once records have waited this long without any commit. It implies
	// Exclusive, and is at least a second. If it is shorter than the time between a healthy owner's commits,
	// consumers keep replacing each other. The default, 0, waits until the owner's stream ends.
	TakeOverAfter time.Duration
}

// Follow is like Each, but it reads a stream, which is faster, and commits nothing. The caller passes a
// Done to Commit from time to time, and fn may return Commit's error. After a broken connection, Follow
// resumes after the last record that it passed to fn.
func (c *Cursor) Follow(ctx context.Context, opt FollowOptions, fn func(*logv1.ConsumeResponse) error) error {
	if err := checkNames(c.topic, c.name, false); err != nil {
		return err
	}
	var done string
	backoff := newBackoff()
	for {
		var fnErr error // the error of fn
		err := c.stream(ctx, done, opt, func(res *logv1.ConsumeResponse) error {
			done = res.GetDone()
			// Two consumers that took over at each reconnection would keep replacing each other.
			opt.TakeOver = false
			backoff.Reset()
			fnErr = c.deliver(res, fn)
			return fnErr
		})
		switch {
		case c.isMoved(err):
			if err := c.checkExists(ctx); err != nil {
				return err
			}
			// The cluster refuses tokens from before the move, so the next stream begins at the cursor's offset.
			done = ""
			opt.TakeOver = false
		case fnErr != nil, !retryPredicate(done != "")(err):
			return cmp.Or(fnErr, ctx.Err(), err)
		}
		if pauseAfter(ctx, err, backoff.Next()) != nil {
			return ctx.Err()
		}
	}
}

// stream calls fn with a response for each record of one stream, and returns why that ended. A response also has the
// records that were skipped since the previous one.
func (c *Cursor) stream(ctx context.Context, done string, opt FollowOptions, fn func(*logv1.ConsumeResponse) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	isExclusive := opt.Exclusive || opt.TakeOver || opt.TakeOverAfter != 0
	stream, err := c.client.topics.ConsumeStream(ctx, &logv1.TopicConsumeRequest{
		Topic: c.topic, Cursor: c.name, Done: done, Exclusive: isExclusive, TakeOver: opt.TakeOver, TakeOverAfterMs: millis(opt.TakeOverAfter),
		WithTimes: c.withTimes, WithBatches: true, WithLargeBatches: true,
	}, batched.Codec())
	var skipped uint64
	deliver := func(res *logv1.ConsumeResponse) error {
		skipped += res.GetSkipped()
		if err := ctx.Err(); err != nil || res.GetRecord() == nil {
			return err
		}
		res.Skipped = skipped
		skipped = 0
		return fn(res)
	}
	for err == nil {
		var res *logv1.ConsumeResponse
		res, err = stream.Recv()
		if errors.Is(err, io.EOF) {
			return io.ErrUnexpectedEOF
		}
		if err == nil {
			err = batched.Each(res, deliver)
		}
	}
	return err
}
