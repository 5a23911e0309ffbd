package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/logd-io/logd/test/benchkit"
)

// jobPause is the time between two records while delays are measured.
const jobPause = 5 * time.Millisecond

// stopwatch measures how long records take to reach their receivers. Each record begins with the time of its produce.
type stopwatch struct {
	begun    time.Time          // the times in the records are relative to this one
	finished chan time.Duration // the delay of each record that a receiver has reported
}

func newStopwatch() stopwatch {
	return stopwatch{begun: time.Now(), finished: make(chan time.Duration, 1)}
}

// delayOf returns the time since the produce of a record began.
func (w *stopwatch) delayOf(value []byte) time.Duration {
	return time.Since(w.begun) - time.Duration(binary.LittleEndian.Uint64(value))
}

// report passes a record's delay on, which lets the next record be produced.
func (w *stopwatch) report(ctx context.Context, delay time.Duration) {
	select {
	case w.finished <- delay:
	case <-ctx.Done():
	}
}

// delays produces records for d, and returns their delays. Each is finished before the next is produced,
// so that a contender with a lower rate is not charged for a backlog too.
func (w *stopwatch) delays(ctx context.Context, c *contender, d time.Duration) (benchkit.Load, error) {
	var took []time.Duration
	job, begun := benchkit.NewRecord(0, jobSize), time.Now()
	for len(took) == 0 || time.Since(begun) < d {
		time.Sleep(jobPause)
		binary.LittleEndian.PutUint64(job, uint64(time.Since(w.begun)))
		if err := c.write(ctx, 0, job); err != nil {
			return benchkit.Load{}, errors.Join(err, context.Cause(ctx))
		}
		select {
		case delay := <-w.finished:
			took = append(took, delay)
		case <-ctx.Done():
			return benchkit.Load{}, context.Cause(ctx)
		}
	}
	return benchkit.Timed(took, time.Since(begun))
}

// tail measures how long a record takes to reach a reader at the end of the log.
func (b *bench) tail(ctx context.Context) error {
	fmt.Printf("\nfrom the start of a produce until a reader, logd's on a follower, has the record, with pauses of %s; CPU in µs a record\n", jobPause)
	follows := func(c *contender) bool { return c.follow != nil }
	results, err := b.compare(ctx, "one reader", follows, func(ctx context.Context, c *contender, d time.Duration) (benchkit.Load, error) {
		end, err := c.written(ctx)
		if err != nil {
			return benchkit.Load{}, err
		}
		var reader sync.WaitGroup
		defer reader.Wait()
		ctx, stop := context.WithCancelCause(ctx)
		defer stop(nil)
		w := newStopwatch()
		reader.Go(func() { stop(c.follow(ctx, end, func(value []byte) { w.report(ctx, w.delayOf(value)) })) })
		if _, err := w.delays(ctx, c, 0); err != nil { // the first record waits for the reader's start
			return benchkit.Load{}, err
		}
		return w.delays(ctx, c, d)
	})
	if err != nil {
		return err
	}
	results.Report(benchkit.Bound{Kind: benchkit.Goal, Name: "tail-p50", Of: benchkit.P50, Us: proxied, Them: jetStream, AtMost: 1})
	return nil
}
