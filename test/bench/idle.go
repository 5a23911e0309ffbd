package main

import (
	"context"
	"fmt"
	"time"

	"github.com/logd-io/logd/internal/wait"
	"github.com/logd-io/logd/test/benchkit"
	"github.com/logd-io/logd/test/harness"
)

const (
	idleWindow = 10 * time.Second // how long idle processes are measured
	settleTime = 5 * time.Second  // the wait after starting one or many processes

	nodeIdleTarget    = 1.0 // % of a CPU
	proxyIdleTarget   = 0.3
	proxyMemoryTarget = 8 // MiB
)

// inMiB converts bytes to MiB.
func inMiB(bytes int64) float64 { return float64(bytes) / (1 << 20) }

func (w *world) nodes() (all []*harness.Process) {
	for _, n := range w.Nodes {
		all = append(all, n.Process)
	}
	return all
}

// idle measures what nodes and a proxy use without any calls.
func (b *bench) idle(ctx context.Context, w *world) error {
	if err := wait.Sleep(ctx, settleTime); err != nil {
		return err
	}
	all, err := harness.MeasureUsage(ctx, append(w.nodes(), w.proxy.Process), idleWindow)
	if err != nil {
		return err
	}
	busiest := 0.0
	for i, n := range w.Nodes {
		busiest = max(busiest, all[i].CPU)
		role := "follower"
		if n == w.leader {
			role = "leader"
		}
		fmt.Printf("  idle, %s (%s): %.2f %% of a CPU, %.1f MiB\n", n.Name, role, all[i].CPU, inMiB(all[i].OwnMemory))
	}
	proxy := all[len(all)-1]
	fmt.Printf("  idle, proxy: %.2f %% of a CPU, %.1f MiB\n", proxy.CPU, inMiB(proxy.OwnMemory))
	benchkit.Goal.AtMost("idle-node-cpu", busiest, nodeIdleTarget, "%")
	benchkit.Goal.AtMost("idle-proxy-cpu", proxy.CPU, proxyIdleTarget, "%")
	benchkit.Goal.AtMost("idle-proxy-memory", inMiB(proxy.OwnMemory), proxyMemoryTarget, "MiB")
	return nil
}
