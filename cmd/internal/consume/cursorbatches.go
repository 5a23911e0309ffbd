package consume

import (
	"context"
	"math"
	"time"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/wire/batched"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

const (
	// batchPatience is how long a batch waits for its second record. That never comes if another reader has just moved the
	// cursor to the partition's end.
	batchPatience = 3 * time.Second
	// longestPoll is how long one call waits for a record.
	longestPoll = 10 * time.Second
)

// batchPrinter prints a topic with keys and several partitions, in each key's order. The leader chooses each batch: Consume
// returns its first record and its end, and a stream of that partition brings the rest.
type batchPrinter struct {
	*cursorPrinter
	topics logv1.TopicsClient
	// unfinished has the partitions that the run has yet to read up to their ends at its start. Without these, writers could
	// keep a run without Follow going forever.
	unfinished map[uint32]uint64
	done       string // the token of the last printed record
}

// printInBatches prints and commits all that the command is to print. It prints nothing, and returns false, if streams must do that.
func (p *cursorPrinter) printInBatches(ctx context.Context) (isFinished bool, _ error) {
	if p.Ownership.Exclusive { // only a stream can own a cursor
		return false, nil
	}
	topic := p.leader.Topic(p.Consumer.Topic)
	var partitions []*logv1.Topic
	err := p.leader.Do(ctx, func(ctx context.Context) (err error) {
		partitions, err = topic.Partitions(ctx)
		return err
	})
	if err != nil || len(partitions) == 0 || !hasKeys(partitions[0]) {
		return false, err
	}
	p.cursor = topic.WithTimes().Cursor(p.Consumer.Name)
	p.stopOffset = math.MaxUint64
	b := batchPrinter{cursorPrinter: p, topics: logv1.NewTopicsClient(p.leader.Conn())}
	if !p.Follow {
		if err := b.findEnds(ctx, partitions); err != nil {
			return false, err
		}
	}
	return true, p.whileCommitting(ctx, func(_, printCtx context.Context, _ context.CancelCauseFunc) error { return b.printAll(printCtx) })
}

func (b *batchPrinter) findEnds(ctx context.Context, partitions []*logv1.Topic) error {
	lagging, err := b.laggingCursors(ctx)
	b.unfinished = make(map[uint32]uint64)
	for _, c := range lagging {
		if _, partition, _ := record.SplitPartition(c.GetTopic()); partition < len(partitions) {
			b.unfinished[uint32(partition)] = partitions[partition].GetNext()
		}
	}
	return err
}

// printAll returns errEnd once nothing more is to be printed.
func (b *batchPrinter) printAll(ctx context.Context) error {
	var patience time.Duration
	if b.Follow {
		patience = min(longestPoll, b.connect.Timeout/2)
	}
	for b.Follow || len(b.unfinished) > 0 {
		first, err := b.next(ctx, b.done, patience)
		switch {
		case err != nil:
			return err
		case first.GetRecord() == nil && b.Follow:
			// With the token of this response, the next record would not report what retention has deleted before it.
			continue
		case first.GetRecord() == nil:
			return errEnd
		}
		if err := b.printBatch(ctx, first); err != nil {
			return err
		}
		// The next call commits the batch, so its lines must be delivered and durable.
		if err := b.out.drain(ctx, math.MaxInt64); err != nil {
			return err
		}
		if err := b.out.sync(); err != nil {
			return err
		}
	}
	return errEnd
}

// printBatch prints a response of Consume, and the records that follow it below its batch_end. It ignores a failure of the
// stream, since a shorter batch is valid, and the next Consume meets an error that lasts.
func (b *batchPrinter) printBatch(ctx context.Context, first *logv1.ConsumeResponse) error {
	end := first.GetBatchEnd()
	if err := b.printOne(ctx, first); err != nil || first.GetRecord().GetOffset()+1 >= end {
		return err
	}
	streamCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	overtaken := time.AfterFunc(batchPatience, cancel)
	defer overtaken.Stop()
	// Cursor.Follow would not do: after a rewind it would read on in this partition alone.
	stream, streamErr := b.topics.ConsumeStream(streamCtx, &logv1.TopicConsumeRequest{
		Topic: b.topicOf(first.GetPartition()), Cursor: b.Consumer.Name, Done: b.done, WithHoles: true, WithTimes: true, WithBatches: true,
	}, batched.Codec())
	var printErr error
	printNext := func(res *logv1.ConsumeResponse) error {
		switch {
		case res.GetRecord() == nil && res.GetSkipped() == 0 && res.GetHoleEnd() < end:
			return nil
		case res.GetRecord() == nil, res.GetRecord().GetOffset() >= end:
			return errEnd
		}
		res.Partition = first.Partition
		printErr = b.printOne(ctx, res)
		if printErr != nil || res.GetRecord().GetOffset()+1 == end {
			return errEnd
		}
		return nil
	}
	for streamErr == nil {
		var res *logv1.ConsumeResponse
		res, streamErr = stream.Recv()
		overtaken.Stop()
		if streamErr == nil {
			streamErr = batched.Each(res, printNext)
		}
	}
	return printErr
}

// printOne prints a record, and returns errEnd if it is the last of the run.
func (b *batchPrinter) printOne(ctx context.Context, res *logv1.ConsumeResponse) error {
	next := res.GetRecord().GetOffset() + 1
	if end, ok := b.unfinished[res.GetPartition()]; ok && next >= end {
		delete(b.unfinished, res.GetPartition())
		if len(b.unfinished) == 0 {
			b.stopOffset = next
		}
	}
	b.done = res.GetDone()
	return b.print(ctx, res)
}

func (p *cursorPrinter) describe(ctx context.Context) (c *logv1.Cursor, _ error) {
	err := p.leader.Do(ctx, func(ctx context.Context) (err error) {
		c, err = p.cursor.Describe(ctx)
		return err
	})
	return c, err
}

// next is Cursor.Next. Like a stream, it follows a rewind, and with Follow it outlasts an outage.
func (p *cursorPrinter) next(ctx context.Context, done string, patience time.Duration) (res *logv1.ConsumeResponse, _ error) {
	for {
		err := p.leader.Do(ctx, func(ctx context.Context) (err error) {
			res, err = p.cursor.Next(ctx, done, patience)
			return err
		})
		switch reason := apierr.ReasonOf(err); {
		case err == nil:
			return res, nil
		case reason == apierr.ReasonCursorMoved:
			done = ""
			_, err = p.describe(ctx) // Next would create a deleted cursor again
		case p.Follow && apierr.CanRetryIdempotent(err):
			err = wait.Sleep(ctx, commitInterval)
		}
		if err != nil {
			return nil, err
		}
	}
}
