package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/test/benchkit"
	"github.com/logd-io/logd/test/harness"
)

// produceStream measures one client with one ProduceStream.
func (b *bench) produceStream(ctx context.Context, w *world) error {
	targets, err := b.open(ctx, w, w.leader, 1)
	if err != nil {
		return err
	}
	fmt.Print("\none ProduceStream, 1,024 records in flight; CPU in µs a record\n")
	for _, size := range benchkit.Sizes {
		results, err := b.Compare(ctx, benchkit.SizeName(size), columns, w.contenders(targets, func(ctx context.Context, t *target, d time.Duration) (benchkit.Load, error) {
			from, err := w.next(ctx, targets[0])
			if err != nil {
				return benchkit.Load{}, err
			}
			begun := time.Now()
			acked, err := harness.Produce(ctx, t.conns[0], size, func(int) bool { return time.Since(begun) < d })
			if err != nil {
				return benchkit.Load{}, err
			}
			return benchkit.LoadSince(acked, begun), w.checkGrowth(ctx, targets[0], from, acked)
		}))
		if err != nil {
			return err
		}
		reportStreamGoals(results, "produce-stream-"+benchkit.SizeName(size), 0.9)
	}
	return nil
}

// readRate is roughly how many records per second a consumer reads. It determines how long the log must be for
// a measurement.
var readRate = map[int]int{100: 600_000, 1024: 250_000}

// consumeStream measures one consumer that reads a part of the log repeatedly. All targets read from the same
// follower. The other follower is killed, so that logproxy has no choice.
func (b *bench) consumeStream(ctx context.Context, w *world) error {
	follower, other := w.followers[0], w.followers[1]
	targets, err := b.open(ctx, w, follower, 1)
	if err != nil {
		return err
	}
	floor, err := w.openTunnel(ctx, follower)
	if err != nil {
		return err
	}
	targets = append(targets, floor)
	leader, err := w.Dial("client", w.leader)
	if err != nil {
		return err
	}
	defer leader.Close()
	parts := make(map[int]offsetRange)
	next := uint64(0)
	for _, size := range benchkit.Sizes {
		n := int(float64(readRate[size]) * b.Time.Seconds())
		if _, err := harness.Produce(ctx, leader, size, func(sent int) bool { return sent < n }); err != nil {
			return fmt.Errorf("fill the log: %w", err)
		}
		parts[size] = offsetRange{next, next + uint64(n)}
		next += uint64(n)
	}
	err = harness.Until(ctx, func() error {
		s, err := w.Stats(ctx, follower)
		if err == nil && s.GetVisible() < next {
			err = errors.New("the follower is behind")
		}
		return err
	})
	if err != nil {
		return err
	}
	if err := other.Kill(); err != nil {
		return err
	}
	before, err := w.readCalls(ctx, w.leader)
	if err != nil {
		return err
	}
	fmt.Print("\none ConsumeStream from the same follower, nginx, haproxy and a bare TLS tunnel in front of it too; CPU in µs a record\n")
	for _, size := range benchkit.Sizes {
		results, err := b.Compare(ctx, benchkit.SizeName(size), columns, w.contenders(targets, func(ctx context.Context, t *target, _ time.Duration) (benchkit.Load, error) {
			return parts[size].read(ctx, t)
		}))
		if err != nil {
			return err
		}
		reportStreamGoals(results, "consume-stream-"+benchkit.SizeName(size), 0.95)
	}
	after, err := w.readCalls(ctx, w.leader)
	if err == nil && after != before {
		err = errors.New("some reads went to the leader, so the comparison is invalid")
	}
	return err
}

// offsetRange is a part of the log: [from, next).
type offsetRange struct{ from, next uint64 }

// read reads the range on a new connection. gRPC's client chooses a flow-control window for each connection, partly by
// chance, and the rate depends on it. With one connection, all rounds would repeat the same choice.
func (p offsetRange) read(ctx context.Context, t *target) (benchkit.Load, error) {
	conn, err := t.dial()
	if err != nil {
		return benchkit.Load{}, err
	}
	defer conn.Close()
	if _, err := logv1.NewLogClient(conn).GetOffsets(ctx, &logv1.GetOffsetsRequest{}); err != nil {
		return benchkit.Load{}, err
	}
	begun := time.Now()
	err = harness.Tail(ctx, conn, p.from, func(rec *logv1.Record) bool { return rec.GetOffset()+1 < p.next })
	return benchkit.LoadSince(int(p.next-p.from), begun), err
}

// reportStreamGoals checks and prints the goals of a stream. Through logproxy, the stream should reach the given
// fraction of its rate over a direct connection.
func reportStreamGoals(results benchkit.Results, name string, share float64) {
	results.Report(
		benchkit.Bound{Kind: benchkit.Goal, Name: name, Of: benchkit.PerSecond, Us: logproxy, Them: direct, AtLeast: share},
		benchkit.Bound{Kind: benchkit.Next, Name: name, Of: benchkit.PerSecond, Us: logproxy, Them: haproxy, AtLeast: 1},
		benchkit.Bound{Kind: benchkit.Next, Name: name, Of: benchkit.PerSecond, Us: tunnel, Them: direct, AtLeast: share},
		benchkit.Bound{Kind: benchkit.Next, Name: name, Of: benchkit.PerSecond, Us: logproxy, Them: tunnel, AtLeast: share},
	)
}
