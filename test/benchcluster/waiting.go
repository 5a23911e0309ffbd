package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc"

	"github.com/logd-io/logd/test/benchkit"
	"github.com/logd-io/logd/test/harness"
)

const (
	receivers        = 10_000
	receiversPerConn = 500
)

// waiting measures the cost of receivers that wait through one proxy with default limits. Run it alone: other
// figures leave memory behind, and this one kills the leader.
func (s *setup) waiting(ctx context.Context) error {
	naive := func() (*grpc.ClientConn, error) { return harness.Naive(s.proxy.Addr) }
	c, err := s.logdContender(proxied, nil, receivers/receiversPerConn, naive, naive)
	if err != nil {
		return err
	}
	servers := []*harness.Process{s.leader.Process, s.proxy.Process}
	idle, err := harness.MeasureUsage(ctx, servers, s.Time)
	if err != nil {
		return err
	}
	_, err = c.withWorkerPool(ctx, receivers, func(ctx context.Context, w *workerPool) (load benchkit.Load, _ error) {
		busy, err := harness.MeasureUsage(ctx, servers, time.Duration(s.Rounds)*receiveWait)
		if err != nil {
			return load, err
		}
		if load, err = w.delays(ctx, c, s.Time); err != nil {
			return load, err
		}
		printWaiting(idle, busy, load)
		killed := time.Now()
		if err := errors.Join(s.leader.Kill(), w.awaitWaiting(ctx)); err != nil {
			return load, fmt.Errorf("after the leader's death: %w", err)
		}
		fmt.Printf("  from the leader's death until the receivers wait at the new leader: %s (heartbeat timeout %s)\n", time.Since(killed).Round(10*time.Millisecond), heartbeat)
		return load, nil
	})
	return err
}

func printWaiting(idle, busy []harness.Usage, load benchkit.Load) {
	fmt.Printf("\n%d receivers wait through one proxy, and each asks again every %s; resident memory, and CPU of one core\n", receivers, receiveWait)
	for i, name := range []string{"leader", "proxy"} {
		fmt.Printf("  %-6s  %4d MiB (%d without them, %d KiB each)  %.1f %% (%.1f without them)\n", name,
			busy[i].Memory>>20, idle[i].Memory>>20, (busy[i].Memory-idle[i].Memory)/receivers>>10, busy[i].CPU, idle[i].CPU)
	}
	fmt.Printf("  from produce to receive: p50 %s, p99 %s\n", load.P50.Round(10*time.Microsecond), load.P99.Round(10*time.Microsecond))
}
