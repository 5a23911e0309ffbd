package client

import (
	"cmp"
	"context"
	"sync"

	"golang.org/x/sync/semaphore"
	"google.golang.org/protobuf/proto"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// Batch is one or more records of a cursor, in order.
type Batch struct {
	Records []*logv1.Record
	Done    string // the token that finishes all of them, and all earlier records
	Skipped uint64 // how many unread records before or between them retention has deleted
	// Partition is that of all records from EachBatch, and that of the first from EachMixedBatch. Like Partitions, it is 0
	// unless the cursor has the bare name of a topic with several.
	Partition  uint32
	Partitions []uint32 // the partition of each record
}

// EachBatch is like Each, but calls fn with all records that have arrived, up to limit. It never waits to fill a batch, and
// reads as many records ahead, up to 64 MiB with the batch. For exactly-once processing, fn passes the batch's Done to one [Client.ProduceDone] or
// [Client.AppendKeysDone], and may return its error.
//
// Overlapping batches could both be appended, so EachBatch owns the cursor, and other readers wait as standbys. On a
// partition's name, only those wait that set [FollowOptions.Exclusive].
//
// A batch ends where the partition changes. If producers alternate between partitions, [Cursor.EachMixedBatch] gets larger batches.
func (c *Cursor) EachBatch(ctx context.Context, limit int, fn func(Batch) error) error {
	return (&batchReader{cursor: c, limit: limit, fn: fn}).run(ctx)
}

// EachMixedBatch is EachBatch, but a batch may have records of several partitions.
func (c *Cursor) EachMixedBatch(ctx context.Context, limit int, fn func(Batch) error) error {
	return (&batchReader{cursor: c, limit: limit, fn: fn, isMixed: true}).run(ctx)
}

// batchReader is one call of EachBatch or EachMixedBatch.
type batchReader struct {
	cursor  *Cursor
	limit   int
	isMixed bool
	fn      func(Batch) error

	hadRecords bool
	failure    error // of the last call of fn, or of its commit
}

func (r *batchReader) run(ctx context.Context) error {
	c := r.cursor
	if err := checkNames(c.topic, c.name, false); err != nil {
		return err
	}
	if r.limit < 1 {
		return apierr.Invalid{Field: "limit", Why: "must be at least 1"}
	}
	backoff := newBackoff()
	for {
		r.failure = nil
		err := r.readStream(ctx, backoff.Reset)
		isFinal := r.failure != nil || !retryPredicate(r.hadRecords)(err)
		if isFinal && !c.isMoved(err) {
			return cmp.Or(r.failure, ctx.Err(), err)
		}
		if pauseAfter(ctx, err, backoff.Next()) != nil {
			return ctx.Err()
		}
		// A new stream would create a deleted cursor again, and redeliver the whole topic.
		if r.hadRecords || c.isMoved(err) {
			if err := c.checkExists(ctx); err != nil {
				return err
			}
		}
	}
}

const (
	// maxReadAhead is how many bytes of records a batchReader holds. It exceeds the largest response.
	maxReadAhead = 64 << 20
	// decodedOverhead is roughly what a response takes in memory beyond its record's encoding.
	decodedOverhead = 384
)

func memoryOf(res *logv1.ConsumeResponse) int64 {
	return int64(proto.Size(res.GetRecord()) + decodedOverhead)
}

// readStream handles the records of one exclusive stream, which begins after the last commit. It calls progress before each batch.
func (r *batchReader) readStream(ctx context.Context, progress func()) error {
	var reader sync.WaitGroup
	defer reader.Wait()
	// The stream outlives ctx. Otherwise a standby could take over before the last commit, and repeat that batch.
	streamCtx, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	defer cancel(nil)
	memory := semaphore.NewWeighted(maxReadAhead)
	arrived := make(chan *logv1.ConsumeResponse, r.limit)
	reader.Go(func() {
		cancel(r.cursor.stream(streamCtx, "", FollowOptions{Exclusive: true}, func(res *logv1.ConsumeResponse) error {
			if err := memory.Acquire(streamCtx, memoryOf(res)); err != nil {
				return err
			}
			select {
			case arrived <- res:
			case <-streamCtx.Done():
			}
			return streamCtx.Err()
		}))
	})
	var gathered []*logv1.ConsumeResponse
	var held int64
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-streamCtx.Done():
			return context.Cause(streamCtx)
		case res := <-arrived:
			gathered = append(gathered, res)
			held += memoryOf(res)
		}
		if len(gathered) < r.limit && len(arrived) > 0 {
			continue
		}
		r.hadRecords = true
		progress()
		r.failure = r.handle(ctx, streamCtx, gathered)
		if r.failure != nil {
			return r.failure
		}
		memory.Release(held)
		gathered = nil
		held = 0
	}
}

// handle passes records to fn, in as few batches as it may. One commit covers all batches that fn has accepted.
func (r *batchReader) handle(ctx, streamCtx context.Context, rest []*logv1.ConsumeResponse) error {
	var done string
	var fnErr error
	// After the stream has ended, a standby may own the cursor and get the same records.
	for len(rest) > 0 && ctx.Err() == nil && streamCtx.Err() == nil {
		b := r.firstBatch(rest)
		if err := r.fn(b); err != nil && !r.cursor.hasReason(err, apierr.ReasonAlreadyDone) {
			fnErr = err
			break
		}
		done = b.Done
		rest = rest[len(b.Records):]
	}
	if done == "" {
		return fnErr
	}
	// If the end of ctx stopped the commit, the handled records would come again.
	ctx, cancel := withGrace(ctx, finalCallTimeout)
	defer cancel()
	return cmp.Or(fnErr, r.cursor.Commit(ctx, done))
}

// firstBatch returns the longest batch with which the responses begin. There is at least one, and each has a record.
func (r *batchReader) firstBatch(responses []*logv1.ConsumeResponse) Batch {
	b := Batch{Partition: responses[0].GetPartition()}
	for _, res := range responses {
		if !r.isMixed && res.GetPartition() != b.Partition {
			break
		}
		b.Records = append(b.Records, res.GetRecord())
		b.Partitions = append(b.Partitions, res.GetPartition())
		b.Skipped += res.GetSkipped()
		b.Done = res.GetDone()
	}
	return b
}
