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

// usage is the CPU and memory that a process uses.
type usage struct {
	cpu    float64 // % of a CPU
	memory float64 // MiB, without the program file
}

// measureUsage returns the usage of each idle process over the time d.
func measureUsage(ctx context.Context, processes []*harness.Process, d time.Duration) ([]usage, error) {
	before := make([]time.Duration, len(processes))
	for i, p := range processes {
		var err error
		if before[i], err = p.CPU(); err != nil {
			return nil, err
		}
	}
	begun := time.Now()
	if err := wait.Sleep(ctx, d); err != nil {
		return nil, err
	}
	var all []usage
	for i, p := range processes {
		cpu, err := p.CPU()
		if err != nil {
			return nil, err
		}
		memory, err := p.OwnMemory()
		if err != nil {
			return nil, err
		}
		all = append(all, usage{float64(cpu-before[i]) / float64(time.Since(begun)) * 100, float64(memory) / (1 << 20)})
	}
	return all, nil
}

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
	all, err := measureUsage(ctx, append(w.nodes(), w.proxy.Process), idleWindow)
	if err != nil {
		return err
	}
	busiest := 0.0
	for i, n := range w.Nodes {
		busiest = max(busiest, all[i].cpu)
		role := "follower"
		if n == w.leader {
			role = "leader"
		}
		fmt.Printf("  idle, %s (%s): %.2f %% of a CPU, %.1f MiB\n", n.Name, role, all[i].cpu, all[i].memory)
	}
	proxy := all[len(all)-1]
	fmt.Printf("  idle, proxy: %.2f %% of a CPU, %.1f MiB\n", proxy.cpu, proxy.memory)
	benchkit.Goal.AtMost("idle-node-cpu", busiest, nodeIdleTarget, "%")
	benchkit.Goal.AtMost("idle-proxy-cpu", proxy.cpu, proxyIdleTarget, "%")
	benchkit.Goal.AtMost("idle-proxy-memory", proxy.memory, proxyMemoryTarget, "MiB")
	return nil
}
