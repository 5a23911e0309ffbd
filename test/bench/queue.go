package main

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/logd-io/logd/test/harness"
)

const (
	backlogRate  = 128_000 // records in the backlog per second of a measurement
	maxLeased    = 4096    // records that a queue hands out at a time
	receiveWait  = 20 * time.Second
	producePause = 5 * time.Millisecond // between two records whose delay is measured
	maxReceivers = 10_000
)

// queue shares the records of a target among workers.
type queue interface {
	// work waits for a batch, calls more, and acknowledges the records. If more returned true, it asks for the next batch
	// with the acknowledgement. It returns the number of confirmed records. Different workers work concurrently.
	work(ctx context.Context, worker, batch int, more func() bool) (int, error)
	// state returns how many records are not finished, and how many workers wait.
	state(ctx context.Context) (open uint64, waiting int, err error)
}

// withQueue measures a new queue, whose backlog is the end of the log. It fails unless the cluster has finished as many
// records as the measurement has counted.
func (t target) withQueue(ctx context.Context, backlog, workers int, measure func(queue) result) result {
	from := must(t.next(ctx)) - uint64(backlog)
	q := t.queue(ctx, from, workers)
	r := measure(q)
	open, _, err := q.state(ctx)
	check(err)
	if finished := must(t.next(ctx)) - from - open; finished != uint64(r.records) {
		check(fmt.Errorf("%d acknowledgements were confirmed, and %d records are finished", r.records, finished))
	}
	return r
}

// queueRate measures workers that have a backlog.
func (b *bench) queueRate(ctx context.Context, targets []target) {
	backlog := max(int(backlogRate*b.time.Seconds()), maxLeased)
	fill(ctx, backlog, small, targets...)
	for _, batch := range []int{1, 32} {
		for _, workers := range flagOr(b.calls, 1, 8, 64) {
			b.compare(ctx, fmt.Sprintf("%d at work, batches of %d", workers, batch), targets, func(ctx context.Context, t target, d time.Duration) result {
				return t.withQueue(ctx, backlog, workers, func(q queue) result { return drain(ctx, q, backlog, workers, batch, d) })
			})
		}
	}
}

// drain lets workers work for d, or until the backlog has no whole batch left.
func drain(ctx context.Context, q queue, backlog, workers, batch int, d time.Duration) result {
	var asked, finished atomic.Int64
	begun := time.Now()
	more := func() bool { return time.Since(begun) < d && asked.Add(int64(batch)) <= int64(backlog) }
	check(parallel(ctx, workers, func(ctx context.Context, i int) error {
		for more() {
			n, err := q.work(ctx, i, batch, more)
			if err != nil {
				return err
			}
			finished.Add(int64(n))
		}
		return nil
	}))
	return result{records: int(finished.Load()), elapsed: time.Since(begun)}
}

// queueDelay measures how long a record takes to reach a worker that waits for it.
func (b *bench) queueDelay(ctx context.Context, targets []target) {
	for _, workers := range flagOr(b.calls, 1, 8, 64) {
		b.compare(ctx, fmt.Sprintf("from produce to receive, %d waiting", workers), targets, func(ctx context.Context, t target, d time.Duration) result {
			return t.withQueue(ctx, 0, workers, func(q queue) result {
				ctx, a := b.startReceivers(ctx, q, workers)
				return a.delays(ctx, t, producePause, d)
			})
		})
	}
}

// startReceivers returns once n workers wait for single records. A worker reports a record's arrival after its
// acknowledgement is confirmed.
func (b *bench) startReceivers(ctx context.Context, q queue, n int) (context.Context, arrivals) {
	const stagger = receiveWait / maxReceivers // spreads the workers' timeouts
	a := make(arrivals, 1)
	ctx = b.background(ctx, n, func(ctx context.Context, i int) error {
		harness.Sleep(ctx, time.Duration(i)*stagger)
		for {
			var at time.Time
			finished, err := q.work(ctx, i, 1, func() bool { at = time.Now(); return false })
			if err != nil {
				return err
			}
			if finished > 0 {
				a.report(ctx, at)
			}
		}
	})
	harness.Sleep(ctx, time.Duration(n)*stagger)
	awaitReceivers(ctx, q, n)
	return ctx, a
}

// awaitReceivers waits until the cluster counts n waiting workers. One in a hundred may be between two calls.
func awaitReceivers(ctx context.Context, q queue, n int) {
	await(ctx, "the workers", func(ctx context.Context) error {
		_, waiting, err := q.state(ctx)
		if err == nil && waiting < n-n/100 {
			err = fmt.Errorf("%d of %d wait", waiting, n)
		}
		return err
	})
}

// waiting measures the cost of receivers that wait through one proxy with default limits, and their failover.
func waiting(ctx context.Context, b *bench) {
	const perConn = 500
	c := b.up(ctx, harness.Options{})
	n := b.scaled(maxReceivers)
	t := b.logd(ctx, c, c.proxied().withConns((n+perConn-1)/perConn), logproxy)
	servers := []*harness.Process{c.leader.Process, c.proxy.Process}
	printUsage(ctx, "no receivers", servers, b.time, "leader", "proxy")
	var q queue
	r := t.withQueue(ctx, 0, n, func(created queue) result {
		q = created
		ctx, a := b.startReceivers(ctx, q, n)
		printUsage(ctx, fmt.Sprint(n, " receivers"), servers, time.Duration(b.rounds)*receiveWait, "leader", "proxy")
		return a.delays(ctx, t, producePause, b.time)
	})
	r.extra = figures{{"ms until all wait at the next leader", ms(timed(func() {
		check(c.leader.Kill())
		awaitReceivers(ctx, q, n)
	}))}}
	printTable("from produce to receive", once(logproxy, r.figures()))
}
