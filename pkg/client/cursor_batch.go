package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"sync"

	"github.com/logd-io/logd/internal/clients/scan"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// Batch is one or more records of a cursor, in order.
type Batch struct {
	Records []*logv1.Record
	Done    string // the token that finishes all of them
	Skipped uint64 // how many unread records before or between them retention has deleted
	// Partition is that of all records, if the cursor has the bare name of a topic with several.
	Partition uint32
}

// EachBatch is like Each, but calls fn with all records that have arrived, up to limit. It never waits to fill a batch, and
// reads as many records ahead, up to 64 MiB with the batch. For exactly-once processing, fn passes the batch's Done to one [Client.ProduceDone] or
// [Client.AppendKeysDone], and may return its error.
//
// Overlapping batches could both be appended, so EachBatch owns the cursor as with [FollowOptions.Exclusive]. Further
// callers wait as standbys. All consumers of the cursor must be exclusive.
//
// Several partitions each have their own stream and owner, so further callers may get some of them. fn still gets one batch
// at a time. The streams share a second connection. Together they read 64 MiB ahead, and each another 128 KiB, a response and a record.
// Beyond 500 partitions, EachBatch fails with PARTITIONED: use Each, or several clients.
//
// There is no order between partitions, and a key can be in several. So use Each to keep a copy of such a topic's keys.
func (c *Cursor) EachBatch(ctx context.Context, limit int, fn func(Batch) error) error {
	if err := checkNames(c.topic, c.name, false); err != nil {
		return err
	}
	if limit < 1 {
		return apierr.Invalid{Field: "limit", Why: "must be at least 1"}
	}
	var fnErr error
	err := c.eachBatch(ctx, limit, new(readAhead), func(_ context.Context, b Batch) error {
		fnErr = fn(b)
		return fnErr
	})
	refusal, isPartitioned := scan.AsPartitioned(err)
	if !isPartitioned || apierr.ReasonOf(fnErr) == apierr.ReasonPartitioned {
		return err
	}
	return c.eachBatchOfPartitions(ctx, refusal.Partitions, limit, fn)
}

// maxBatchPartitions leaves half of a connection's calls to commits and outputs, which would otherwise wait forever.
const maxBatchPartitions = 500

func (c *Cursor) eachBatchOfPartitions(ctx context.Context, count uint32, limit int, fn func(Batch) error) error {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	checkCount := func(count uint32) {
		if count > maxBatchPartitions {
			stop(fmt.Errorf("EachBatch reads at most %d partitions: %w", maxBatchPartitions, apierr.Partitioned{Topic: c.topic, Partitions: count}))
		}
	}
	checkCount(count)
	probe := func(ctx context.Context) error {
		_, err := c.client.Topic(c.topic).Offsets(ctx)
		refusal, _ := scan.AsPartitioned(err)
		checkCount(refusal.Partitions)
		return err
	}
	second, release, err := c.client.dialForPartitions(ctx)
	if err != nil {
		return err
	}
	defer release()
	var ahead readAhead
	turn := make(chan struct{}, 1) // serves the partitions in the order of their arrival
	return scan.FollowPartitions(ctx, count, probe, func(ctx context.Context, partition uint32) error {
		one := *c
		one.client = second
		one.topic = record.PartitionName(c.topic, int(partition))
		return one.eachBatch(ctx, limit, &ahead, func(streamCtx context.Context, b Batch) error {
			turn <- struct{}{}
			defer func() { <-turn }()
			if streamCtx.Err() != nil {
				return errStreamEnded
			}
			b.Partition = partition
			err := fn(b)
			if err != nil && !one.isMoved(err) && !one.hasReason(err, apierr.ReasonAlreadyDone) {
				stop(err) // before another partition gets its turn
			}
			return err
		})
	})
}

// errStreamEnded drops a batch whose stream has ended while it waited for its turn. A standby may have its records.
var errStreamEnded = errors.New("the stream has ended")

// eachBatch is EachBatch for one partition. fn also gets the context of the batch's stream.
func (c *Cursor) eachBatch(ctx context.Context, limit int, ahead *readAhead, fn func(context.Context, Batch) error) error {
	backoff := newBackoff()
	hadResponse := false
	for {
		var failed error // the error of fn or of its commit
		err := c.streamBatches(ctx, limit, ahead, func(streamCtx context.Context, b Batch) error {
			hadResponse = true
			backoff.Reset()
			err := fn(streamCtx, b)
			if errors.Is(err, errStreamEnded) {
				return context.Cause(streamCtx)
			}
			failed = err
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
func (c *Cursor) streamBatches(ctx context.Context, limit int, ahead *readAhead, fn func(context.Context, Batch) error) error {
	held := heldRecords{all: ahead}
	defer held.release(math.MaxInt)
	var reader sync.WaitGroup
	defer reader.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	arrived := make(chan *logv1.ConsumeResponse, limit)
	reader.Go(func() {
		defer close(arrived)
		cancel(c.stream(ctx, "", FollowOptions{Exclusive: true}, func(res *logv1.ConsumeResponse) error {
			if err := held.add(ctx, res.GetRecord()); err != nil {
				return err
			}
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
			if err := fn(ctx, b); err != nil {
				return err
			}
			held.release(len(b.Records))
			b = Batch{}
		}
	}
	return context.Cause(ctx)
}
