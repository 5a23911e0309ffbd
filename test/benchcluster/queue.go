package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/logd-io/logd/test/benchkit"
	"github.com/logd-io/logd/test/harness"
)

const (
	jobSize     = 100     // bytes of a record
	backlogRate = 128_000 // records in the backlog per second of a measurement
	maxOpen     = 4096    // records that a queue hands out at a time
)

var workerCounts = []int{1, 8, 64}

// queue shares the records of a contender's log among workers.
type queue interface {
	// work waits for a batch of at most the given size, calls got() for each record, and acknowledges the records. If
	// more() returns true, it goes on with the next batch once the cluster has confirmed the acknowledgements. It
	// returns the number of confirmed records. Workers with different numbers work concurrently.
	work(ctx context.Context, worker, batch int, got func(value []byte), more func() bool) (int, error)
	// state returns how many records are not finished, and how many workers wait.
	state(ctx context.Context) (open uint64, waiting int, err error)
	// remove deletes the queue.
	remove(ctx context.Context) error
}

func hasQueues(c *contender) bool { return c.queue != nil }

// withQueue runs a measurement on a new queue, whose backlog is the given number of records at the end of the log. It
// returns an error unless the cluster has finished as many records as the measurement has counted.
func (c *contender) withQueue(ctx context.Context, backlog, workers int, measure func(queue) (benchkit.Load, error)) (load benchkit.Load, err error) {
	end, err := c.written(ctx)
	if err != nil {
		return load, err
	}
	from := end - uint64(backlog)
	q, err := c.queue(ctx, from, workers)
	if err != nil {
		return load, err
	}
	defer func() { err = errors.Join(err, q.remove(ctx)) }()
	if load, err = measure(q); err != nil {
		return load, err
	}
	if end, err = c.written(ctx); err != nil {
		return load, err
	}
	open, _, err := q.state(ctx)
	if finished := end - from - open; err == nil && finished != uint64(load.Count) {
		err = fmt.Errorf("%d acknowledgements were confirmed, and %d records are finished", load.Count, finished)
	}
	return load, err
}

// queueRate measures workers that have a backlog.
func (b *bench) queueRate(ctx context.Context) error {
	fmt.Print("\nworkers that receive a batch of a backlog, and wait until its acknowledgement is confirmed; CPU in µs a record\n")
	backlog := max(int(backlogRate*b.Time.Seconds()), maxOpen)
	if err := b.fill(ctx, jobSize, backlog); err != nil {
		return err
	}
	for _, batch := range []int{1, 32} {
		for _, workers := range workerCounts {
			title := fmt.Sprintf("batches of %d, %d at once", batch, workers)
			results, err := b.compare(ctx, title, hasQueues, func(ctx context.Context, c *contender, d time.Duration) (benchkit.Load, error) {
				return c.withQueue(ctx, backlog, workers, func(q queue) (benchkit.Load, error) {
					return drainBacklog(ctx, q, backlog, workers, batch, d)
				})
			})
			if err != nil {
				return err
			}
			name := fmt.Sprintf("queue-batch%d-%d-rate", batch, workers)
			for _, us := range []string{direct, proxied} {
				results.Report(benchkit.Bound{Kind: benchkit.Goal, Name: name, Of: benchkit.PerSecond, Us: us, Them: jetStream, AtLeast: 1})
			}
		}
	}
	return nil
}

// drainBacklog lets workers work for d, or until the backlog has no whole batch left.
func drainBacklog(ctx context.Context, q queue, backlog, workers, batch int, d time.Duration) (benchkit.Load, error) {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	var asked, finished atomic.Int64
	var wg sync.WaitGroup
	begun := time.Now()
	more := func() bool { return time.Since(begun) < d && asked.Add(int64(batch)) <= int64(backlog) }
	for i := range workers {
		wg.Go(func() {
			for more() {
				n, err := q.work(ctx, i, batch, func([]byte) {}, more)
				if err != nil {
					fail(err)
					return
				}
				finished.Add(int64(n))
			}
		})
	}
	wg.Wait()
	return benchkit.LoadSince(int(finished.Load()), begun), context.Cause(ctx)
}

// queueDelay measures how long a record takes to reach a worker that waits for it.
func (b *bench) queueDelay(ctx context.Context) error {
	fmt.Printf("\nfrom the start of a produce until a waiting worker has the record, with pauses of %s; CPU in µs a record\n", jobPause)
	for _, workers := range workerCounts {
		results, err := b.compare(ctx, fmt.Sprintf("%d waiting", workers), hasQueues, func(ctx context.Context, c *contender, d time.Duration) (benchkit.Load, error) {
			return c.withWorkerPool(ctx, workers, func(ctx context.Context, w *workerPool) (benchkit.Load, error) { return w.delays(ctx, c, d) })
		})
		if err != nil {
			return err
		}
		name := fmt.Sprintf("queue-%d-p99", workers)
		for _, us := range []string{direct, proxied} {
			results.Report(benchkit.Bound{Kind: benchkit.Goal, Name: name, Of: benchkit.P99, Us: us, Them: jetStream, AtMost: 1})
		}
	}
	return nil
}

// workerPool is a group of workers that wait for single records. They report a record's delay once its acknowledgement
// is confirmed.
type workerPool struct {
	stopwatch
	queue   queue
	workers int
}

// withWorkerPool runs a measurement once all workers wait on an empty queue. A worker's error cancels the measurement's
// context.
func (c *contender) withWorkerPool(ctx context.Context, workers int, measure func(context.Context, *workerPool) (benchkit.Load, error)) (benchkit.Load, error) {
	return c.withQueue(ctx, 0, workers, func(q queue) (benchkit.Load, error) {
		var wg sync.WaitGroup
		defer wg.Wait()
		ctx, end := context.WithCancelCause(ctx)
		defer end(nil)
		w := &workerPool{stopwatch: newStopwatch(), queue: q, workers: workers}
		for i := range workers {
			wg.Go(func() { end(w.work(ctx, i)) })
			time.Sleep(time.Until(w.begun.Add(time.Duration(i) * receiveWait / receivers))) // staggers the workers' timeouts
		}
		if err := w.awaitWaiting(ctx); err != nil {
			return benchkit.Load{}, err
		}
		return measure(ctx, w)
	})
}

// awaitWaiting blocks until the cluster says that the workers wait. One in a hundred may be between two calls.
func (w *workerPool) awaitWaiting(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	return harness.Until(ctx, func() error {
		_, waiting, err := w.queue.state(ctx)
		if err == nil && waiting < w.workers-w.workers/100 {
			err = fmt.Errorf("%d of %d workers wait", waiting, w.workers)
		}
		return err
	})
}

// work is one worker. It returns its first error.
func (w *workerPool) work(ctx context.Context, worker int) error {
	var delay time.Duration
	got := func(value []byte) { delay = w.delayOf(value) }
	for {
		n, err := w.queue.work(ctx, worker, 1, got, func() bool { return false })
		if err != nil {
			return err
		}
		if n > 0 {
			w.report(ctx, delay)
		}
	}
}
