package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"runtime/debug"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"

	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
	"github.com/logd-io/logd/pkg/membership"
	"github.com/logd-io/logd/test/benchkit"
	"github.com/logd-io/logd/test/harness"
)

const (
	quietFor   = 10 * time.Second // how long idle processes are measured
	settlesFor = 5 * time.Second  // the wait after starting one or many processes

	nodeIdleTarget    = 1.0 // % of a CPU
	proxyIdleTarget   = 0.3
	proxyMemoryTarget = 8 // MiB
	watchCPUTarget    = 5 // % of a CPU, of a node
	watchMemoryTarget = 40
)

// usage is the CPU and memory that a process uses.
type usage struct {
	cpu    float64 // % of a CPU
	memory float64 // MiB, without the program file
}

// use returns the usage of each idle process over quietFor.
func use(ctx context.Context, processes []*harness.Process) ([]usage, error) {
	before := make([]time.Duration, len(processes))
	for i, p := range processes {
		var err error
		if before[i], err = p.CPU(); err != nil {
			return nil, err
		}
	}
	begun := time.Now()
	if err := wait(ctx, quietFor); err != nil {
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

func wait(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (w *world) nodes() (all []*harness.Process) {
	for _, n := range w.Nodes {
		all = append(all, n.Process)
	}
	return all
}

// idle measures what nodes and a proxy use without any calls.
func (b *bench) idle(ctx context.Context, w *world) error {
	if err := wait(ctx, settlesFor); err != nil {
		return err
	}
	all, err := use(ctx, append(w.nodes(), w.proxy.Process))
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

// sidecars measures what a node spends on proxies that only watch it. This process holds all their TLS
// connections and gossip members.
func (b *bench) sidecars(ctx context.Context, w *world) (err error) {
	if err := wait(ctx, settlesFor); err != nil {
		return err
	}
	before, err := use(ctx, w.nodes())
	if err != nil {
		return err
	}
	label, text, join := w.Gossip()
	key, err := membership.ParseKey(text)
	if err != nil {
		return err
	}
	defer debug.SetGCPercent(debug.SetGCPercent(400)) // this many members leave little CPU time for the collector
	ctx, cancel := context.WithCancelCause(ctx)
	watching, watched := errgroup.WithContext(ctx)
	var members []*membership.Gossip
	defer func() {
		cancel(errors.New("measured"))
		_ = watching.Wait() // the watchers return errors, since they were cancelled
		var closing errgroup.Group
		for _, m := range members {
			closing.Go(m.Close)
		}
		err = errors.Join(err, closing.Wait())
	}()
	for i := range b.proxies {
		if i < b.members {
			m, err := membership.Open(membership.Config{
				ID: fmt.Sprintf("sidecar%d.%08x", i, i), Role: membership.RoleProxy,
				BindAddr: net.JoinHostPort(w.Host(201+i%50), "0"), Label: label, Key: key,
			})
			if err != nil {
				return err
			}
			members = append(members, m)
			if _, err := m.Join(join[:1]); err != nil {
				return err
			}
		}
		for _, n := range w.Nodes {
			conn, err := w.Dial(w.proxy.Name, n)
			if err != nil {
				return err
			}
			watching.Go(func() error { return errors.Join(watch(watched, conn), conn.Close()) })
		}
	}
	if err := wait(watched, 2*settlesFor); err != nil {
		return err
	}
	after, err := use(watched, w.nodes())
	if err != nil {
		return err
	}
	for i, n := range w.Nodes {
		after[i].cpu -= before[i].cpu
		after[i].memory -= before[i].memory
		fmt.Printf("  %d proxies cost %s %.1f %% of a CPU and %.1f MiB\n", b.proxies, n.Name, after[i].cpu, after[i].memory)
	}
	benchkit.Goal.AtMost("watching-proxies-cpu", benchkit.Median(after, func(u usage) float64 { return u.cpu }), watchCPUTarget, "%")
	benchkit.Goal.AtMost("watching-proxies-memory", benchkit.Median(after, func(u usage) float64 { return u.memory }), watchMemoryTarget, "MiB")
	return nil
}

// watch reads views as a proxy without calls does.
func watch(ctx context.Context, conn *grpc.ClientConn) error {
	views, err := nodev1.NewNodeClient(conn).WatchCluster(ctx, &nodev1.WatchClusterRequest{HeartbeatMs: 5000, OffsetsStep: 25_000}, grpc.WaitForReady(true))
	for err == nil {
		_, err = views.Recv()
	}
	return err
}
