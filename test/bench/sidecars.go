package main

import (
	"context"
	"errors"
	"fmt"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"

	"github.com/logd-io/logd/internal/wait"
	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
	"github.com/logd-io/logd/pkg/membership"
	"github.com/logd-io/logd/pkg/membership/membershiptest"
	"github.com/logd-io/logd/test/benchkit"
	"github.com/logd-io/logd/test/harness"
)

const (
	watchCPUTarget    = 5  // % of a CPU, of a node
	watchMemoryTarget = 40 // MiB
)

// idleProxies simulates idle proxies. It holds their TLS connections and gossip members.
type idleProxies struct {
	watching *errgroup.Group
	members  []*membershiptest.Sidecar
}

// sidecars measures what a node spends on proxies that only watch it and take part in gossip.
func (b *bench) sidecars(ctx context.Context, w *world) (err error) {
	if err := wait.Sleep(ctx, settleTime); err != nil {
		return err
	}
	before, err := harness.MeasureUsage(ctx, w.nodes(), idleWindow)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	var c idleProxies
	c.watching, ctx = errgroup.WithContext(ctx)
	defer func() {
		cancel()
		err = errors.Join(err, c.close())
	}()

	for range b.proxies {
		if err := c.watch(ctx, w); err != nil {
			return err
		}
	}
	// During the handshakes, members would answer probes so late that the nodes take them for failed.
	if err := wait.Sleep(ctx, 2*settleTime); err != nil {
		return err
	}
	span, members := idleWindow, min(b.members, b.proxies)
	if members > 0 {
		for range members {
			if err := errors.Join(c.join(w, members), context.Cause(ctx)); err != nil {
				return err
			}
		}
		if err := wait.Sleep(ctx, 2*settleTime); err != nil {
			return err
		}
		span = membershiptest.ExchangeInterval(members) // the longest cycle of gossip
	}
	after, err := harness.MeasureUsage(ctx, w.nodes(), span)
	if err != nil {
		return err
	}
	var worst harness.Usage
	for i, n := range w.Nodes {
		values, err := harness.Metrics(ctx, n.Admin)
		if err != nil {
			return err
		}
		alive := int(values[`logd_gossip_members{role="proxy",state="alive"}`]) - 1 // without the real proxy
		cost := harness.Usage{CPU: after[i].CPU - before[i].CPU, OwnMemory: after[i].OwnMemory - before[i].OwnMemory}
		fmt.Printf("  %d proxies, %d of them alive in gossip, cost %s %.1f %% of a CPU and %.1f MiB\n", b.proxies, alive, n.Name, cost.CPU, inMiB(cost.OwnMemory))
		if alive < members*99/100 {
			return fmt.Errorf("%s has lost members: this machine is too slow for %d", n.Name, members)
		}
		worst = harness.Usage{CPU: max(worst.CPU, cost.CPU), OwnMemory: max(worst.OwnMemory, cost.OwnMemory)}
	}
	benchkit.Goal.AtMost("watching-proxies-cpu", worst.CPU, watchCPUTarget, "%")
	benchkit.Goal.AtMost("watching-proxies-memory", inMiB(worst.OwnMemory), watchMemoryTarget, "MiB")
	return nil
}

// join adds a gossip member, which contacts every node as a proxy does. total is the final number of members.
func (c *idleProxies) join(w *world, total int) error {
	label, text, nodes := w.Gossip()
	key, err := membership.ParseKey(text)
	if err != nil {
		return err
	}
	i := len(c.members)
	m, err := membershiptest.Join(membershiptest.Config{
		ID: fmt.Sprintf("sidecar%d.%08x", i, i), Host: w.Host(201 + i%50), Label: label, Key: key, Nodes: nodes, Sidecars: total,
	})
	if err != nil {
		return err
	}
	c.members = append(c.members, m)
	return nil
}

// watch adds a connection to every node, and reads views on it until ctx ends.
func (c *idleProxies) watch(ctx context.Context, w *world) error {
	for _, n := range w.Nodes {
		conn, err := w.Dial(w.proxy.Name, n)
		if err != nil {
			return err
		}
		c.watching.Go(func() error { return errors.Join(readViews(ctx, conn), conn.Close()) })
	}
	return nil
}

// close waits for the watchers, whose context has ended, and closes the members.
func (c *idleProxies) close() error {
	_ = c.watching.Wait() // its first error is already reported through context.Cause
	var closing errgroup.Group
	for _, m := range c.members {
		closing.Go(m.Close)
	}
	return closing.Wait()
}

// readViews reads views as a proxy without calls does.
func readViews(ctx context.Context, conn *grpc.ClientConn) error {
	views, err := nodev1.NewNodeClient(conn).WatchCluster(ctx, &nodev1.WatchClusterRequest{HeartbeatMs: 5000, OffsetsStep: 25_000}, grpc.WaitForReady(true))
	for err == nil {
		_, err = views.Recv()
	}
	return err
}
