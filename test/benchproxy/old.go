package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/test/benchkit"
	"github.com/logd-io/logd/test/harness"
)

// noise is the fraction by which the measurements of two equally fast builds may differ.
const noise = 0.1

// compareWithOld measures gRPC through this logproxy and through an older one, in front of the same nodes.
func (b *bench) compareWithOld(ctx context.Context, w *world) error {
	old, err := w.AddProxy("")
	if err != nil {
		return err
	}
	old.Path = filepath.Join(b.old, "logproxy")
	if err := old.Start(); err != nil {
		return fmt.Errorf("%w; make old OLD=<commit> builds it", err)
	}
	// Both proxies start in front of a running cluster, so that their idle memory is comparable.
	if err := errors.Join(w.proxy.Kill(), w.proxy.Start(), w.Ready(ctx)); err != nil {
		return err
	}
	fmt.Println("\ngRPC beside an older logproxy; CPU in µs a record")
	var targets []*target
	for i, p := range []*harness.Proxy{w.proxy, old} {
		name := []string{logproxy, "old"}[i]
		if err := showIdle(name, p); err != nil {
			return err
		}
		t, err := w.proxyTarget(ctx, name, p, b.conns)
		if err != nil {
			return err
		}
		targets = append(targets, t)
	}
	for _, load := range []struct {
		name    string
		measure func(context.Context, *target, time.Duration) (benchkit.Load, error)
	}{
		{"unary-64", func(ctx context.Context, t *target, d time.Duration) (benchkit.Load, error) {
			return w.produceUnary(ctx, t, t, manyClients, 100, d)
		}},
		{"produce-stream", func(ctx context.Context, t *target, d time.Duration) (benchkit.Load, error) {
			begun := time.Now()
			n, err := harness.Produce(ctx, t.conns[0], 100, func(int) bool { return time.Since(begun) < d })
			return benchkit.LoadSince(n, begun), err
		}},
		{"consume-stream", func(ctx context.Context, t *target, _ time.Duration) (benchkit.Load, error) {
			next, err := w.next(ctx, t)
			if err != nil {
				return benchkit.Load{}, err
			}
			begun, n := time.Now(), min(next, 1_000_000)
			err = harness.Tail(ctx, t.conns[0], next-n, func(r *logv1.Record) bool { return r.GetOffset()+1 < next })
			return benchkit.LoadSince(int(n), begun), err
		}},
	} {
		results, err := b.Compare(ctx, load.name, columns, w.contenders(targets, load.measure))
		if err != nil {
			return err
		}
		results.Report(
			benchkit.Bound{Kind: benchkit.Goal, Name: load.name + "-rate", Of: benchkit.PerSecond, Us: logproxy, Them: "old", AtLeast: 1 - noise},
			benchkit.Bound{Kind: benchkit.Goal, Name: load.name + "-proxy-cpu", Of: benchkit.CPU(proxyCPU), Us: logproxy, Them: "old", AtMost: 1 + noise},
		)
	}
	return nil
}

func showIdle(name string, p *harness.Proxy) error {
	all, err := p.Memory()
	if err != nil {
		return err
	}
	own, err := p.OwnMemory()
	fmt.Printf("  %s: idle %.1f MiB, %.1f beside the program file\n", name, mib(all), mib(own))
	return err
}
