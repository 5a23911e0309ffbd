package client

import (
	"cmp"
	"context"
	"sync"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// Batch is one or more records of a cursor, in order.
type Batch struct {
	Records []*logv1.Record
	Done    string // the token that finishes all of them
	Skipped uint64 // how many unread records before or between them retention has deleted
}

// EachBatch is like Each, but calls fn with all records that have arrived, up to limit. It never waits to fill a batch, and
// reads as many records ahead. For exactly-once processing, fn passes the batch's Done to one [Client.ProduceDone] or
// [Client.AppendKeysDone], and may return its error.
//
// Overlapping batches could both be appended, so EachBatch owns the cursor as with [FollowOptions.Exclusive]. Further
// callers wait as standbys. All consumers of the cursor must be exclusive.
func (c *Cursor) EachBatch(ctx context.Context, limit int, fn func(Batch) error) error {
	if err := checkNames(c.topic, c.name, false); err != nil {
		return err
	}
	if limit < 1 {
		return apierr.Invalid{Field: "limit", Why: "must be at least 1"}
	}
	backoff := newBackoff()
	hadResponse := false
	for {
		var failed error // the error of fn or of its commit
		err := c.streamBatches(ctx, limit, func(b Batch) error {
			hadResponse = true
			backoff.Reset()
			failed = fn(b)
			if failed == nil || c.hasReason(failed, apierr.ReasonAlreadyDone) {
				// The batch is handled. If the end of ctx stopped its commit, it would come again.
				ctx, cancel := withGrace(ctx, finalCallTimeout)
				defer cancel()
				failed = c.Commit(ctx, b.Done)
			}
			return failed
		})
		if !c.isMoved(err) && (failed != nil || !retryPredicate(hadResponse)(err)) {
			return cmp.Or(failed, ctx.Err(), err)
		}
		if pauseAfter(ctx, err, backoff.Next()) != nil {
			return ctx.Err()
		}
		// A new stream would create a deleted cursor again, and redeliver the whole topic.
		if hadResponse || c.isMoved(err) {
			if err := c.checkExists(ctx); err != nil {
				return err
			}
		}
	}
}

// streamBatches calls fn with the batches of one exclusive stream, which begins after the last commit.
func (c *Cursor) streamBatches(ctx context.Context, limit int, fn func(Batch) error) error {
	var reader sync.WaitGroup
	defer reader.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	arrived := make(chan *logv1.ConsumeResponse, limit)
	reader.Go(func() {
		defer close(arrived)
		cancel(c.stream(ctx, "", FollowOptions{Exclusive: true}, func(res *logv1.ConsumeResponse) error {
			select {
			case arrived <- res:
			case <-ctx.Done():
			}
			return ctx.Err()
		}))
	})
	var b Batch
	for res := range arrived {
		b.Skipped += res.GetSkipped()
		if res.GetRecord() != nil {
			b.Records = append(b.Records, res.GetRecord())
			b.Done = res.GetDone()
		}
		isReady := len(b.Records) == limit || len(b.Records) > 0 && len(arrived) == 0
		// After the stream has ended, a standby may own the cursor and get the same records.
		if isReady && ctx.Err() == nil {
			if err := fn(b); err != nil {
				return err
			}
			b = Batch{}
		}
	}
	return context.Cause(ctx)
}
