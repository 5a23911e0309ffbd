package main

import (
	"bytes"
	"context"
	"fmt"
	"time"

	"google.golang.org/grpc"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/test/benchkit"
)

// unary measures naive clients that produce one record a call.
func (b *bench) unary(ctx context.Context, w *world) error {
	targets, err := b.open(ctx, w, w.leader, b.conns)
	if err != nil {
		return err
	}
	fmt.Printf("\nunary Produce over %d connections a target; CPU in µs a record\n", b.conns)
	for _, size := range benchkit.Sizes {
		for _, n := range []int{1, 64, 256} {
			title := fmt.Sprintf("%s, %d at once", benchkit.SizeName(size), n)
			results, err := b.Compare(ctx, title, columns, w.contenders(targets, func(ctx context.Context, t *target, d time.Duration) (benchkit.Load, error) {
				return w.produceUnary(ctx, targets[0], t, n, size, d)
			}))
			if err != nil {
				return err
			}
			bound := func(kind benchkit.Kind, what string, of func(benchkit.Result) float64, baseline string, minRatio, maxRatio float64) {
				results.Report(benchkit.Bound{
					Kind: kind, Name: fmt.Sprintf("unary-%s-%d-%s", benchkit.SizeName(size), n, what),
					Of: of, Us: logproxy, Them: baseline, AtLeast: minRatio, AtMost: maxRatio,
				})
			}
			switch n {
			case 1:
				bound(benchkit.Goal, "p50", benchkit.P50, haproxy, 0, 1)
			case 64:
				bound(benchkit.Goal, "rate", benchkit.PerSecond, direct, 1, 0)
				bound(benchkit.Next, "rate", benchkit.PerSecond, direct, 1.3, 0)
				bound(benchkit.Goal, "rate", benchkit.PerSecond, haproxy, 1.2, 0)
				bound(benchkit.Goal, "leader-cpu", benchkit.CPU(leaderCPU), direct, 0, 0.5)
				bound(benchkit.Next, "leader-cpu", benchkit.CPU(leaderCPU), direct, 0, 0.35)
				bound(benchkit.Goal, "proxy-cpu", benchkit.CPU(proxyCPU), nginx, 0, 1)
				bound(benchkit.Next, "proxy-cpu", benchkit.CPU(proxyCPU), haproxy, 0, 1)
			}
		}
	}
	return nil
}

// client makes one call at a time.
type client struct {
	logv1.LogClient
	record benchkit.Record
	req    *logv1.ProduceRequest // the request that carries the record
	offset uint64                // the offset of the last record that was acknowledged
	acked  int
}

func newClients(conns []grpc.ClientConnInterface, n, size int) []*client {
	clients := make([]*client, n)
	for i := range clients {
		record := benchkit.NewRecord(i, size)
		clients[i] = &client{
			LogClient: logv1.NewLogClient(conns[i%len(conns)]),
			record:    record,
			req:       &logv1.ProduceRequest{Record: &logv1.Record{Value: record}},
		}
	}
	return clients
}

func (c *client) produce(ctx context.Context) error {
	c.record.Next()
	resp, err := c.Produce(ctx, c.req)
	if err != nil {
		return err
	}
	if c.acked > 0 && resp.GetOffset() <= c.offset {
		return fmt.Errorf("a record got offset %d after one that got %d", resp.GetOffset(), c.offset)
	}
	c.acked++
	c.offset = resp.GetOffset()
	return nil
}

// produceUnary lets n clients of t produce for the duration d. It checks the log through verifier, which must
// reach the leader.
func (w *world) produceUnary(ctx context.Context, verifier, t *target, n, size int, d time.Duration) (benchkit.Load, error) {
	from, err := w.next(ctx, verifier)
	if err != nil {
		return benchkit.Load{}, err
	}
	clients := newClients(t.conns, n, size)
	load, err := benchkit.Run(ctx, n, d, func(ctx context.Context, i int) error { return clients[i].produce(ctx) })
	if err != nil {
		return load, err
	}
	if err := w.checkGrowth(ctx, verifier, from, load.Count); err != nil {
		return load, err
	}
	for _, c := range clients {
		if c.acked == 0 {
			continue
		}
		resp, err := logv1.NewLogClient(verifier.conns[0]).Consume(ctx, &logv1.ConsumeRequest{Offset: c.offset})
		if err != nil {
			return load, fmt.Errorf("read an acknowledged record: %w", err)
		}
		if !bytes.Equal(resp.GetRecord().GetValue(), c.record) {
			return load, fmt.Errorf("the record at offset %d differs from the acknowledged record", c.offset)
		}
	}
	return load, nil
}

// checkGrowth checks that the log has grown, since the given offset, by exactly the number of acknowledged records.
func (w *world) checkGrowth(ctx context.Context, verifier *target, from uint64, acked int) error {
	next, err := w.next(ctx, verifier)
	if err != nil {
		return err
	}
	if next-from != uint64(acked) {
		return fmt.Errorf("%d records were acknowledged, and the log grew by %d", acked, next-from)
	}
	return nil
}
