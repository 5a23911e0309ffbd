package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/logd-io/logd/internal/cluster/membership"
	"github.com/logd-io/logd/internal/cluster/membership/membershiptest"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/test/bench/internal/work"
	"github.com/logd-io/logd/test/harness"
)

var operationsSuite = suite{
	name: "operations", about: "failover, maintenance and idle cost", rounds: 3, time: 10 * time.Second,
	scenarios: []scenario{
		{"failover", failover},
		maintenance("rolling-restart", restartAll), maintenance("replaced", replaceAll), maintenance("three-five-three", growAndShrink),
		{"tail", func(ctx context.Context, b *bench) {
			_, t := b.upWithDefaults(ctx)
			b.tail(ctx, []target{t}, 0)
		}},
		{"idle", idleCost},
	},
	extras: []scenario{{"sidecars", sidecars}, {"catchup", catchUp}, {"memory", nodeMemory}},
}

// defaultHeartbeat is a node's default heartbeat timeout. Failover and idle cost depend on it.
const defaultHeartbeat = 300 * time.Millisecond

// upWithDefaults starts a cluster with the default timing, and makes one connection to its proxy.
func (b *bench) upWithDefaults(ctx context.Context) (*cluster, target) {
	c := b.up(ctx, harness.Options{Heartbeat: defaultHeartbeat})
	return c, b.logd(ctx, c, c.proxied().withConns(1), logproxy)
}

func printGaps(title string, gaps []time.Duration) {
	at := func(name string, p int) row {
		d := percentile(gaps, p)
		return once(name, figures{{"ms", ms(d)}, {"heartbeat timeouts", ms(d) / ms(defaultHeartbeat)}})
	}
	printTable(title, at("best", 0), at("median", 50), at("p90", 90), at("worst", 100))
}

// failover measures from the leader's death to the acknowledgement of a record that was sent after it.
func failover(ctx context.Context, b *bench) {
	c, t := b.upWithDefaults(ctx)
	var gaps []time.Duration
	for range b.kills {
		leader := must(c.Leader(ctx))
		must(t.write(ctx, 0, []byte("before")))
		gaps = append(gaps, timed(func() {
			check(leader.Kill())
			must(t.write(ctx, 0, []byte("after")))
		}))
		check(leader.Start())
		check(c.NodeReady(ctx, leader))
	}
	printGaps(fmt.Sprint(b.kills, " kills"), gaps)
}

// maintenance measures the longest time without an acknowledgement in each step of a procedure, which calls stepDone
// after each. Every round has a new cluster, and a client's error fails it.
func maintenance(name string, procedure func(ctx context.Context, c *cluster, stepDone func())) scenario {
	return scenario{name, func(ctx context.Context, b *bench) {
		var gaps []time.Duration
		for round := range b.rounds {
			check(b.scope(fmt.Sprint("round ", round+1), func() {
				c, t := b.upWithDefaults(ctx)
				var acks ackGaps
				ctx := b.background(ctx, 16, func(ctx context.Context, i int) error {
					for {
						if _, err := t.write(ctx, i, []byte("probe")); err != nil {
							return err
						}
						acks.note()
					}
				})
				acks.takeLongest(ctx)
				procedure(ctx, c, func() { gaps = append(gaps, acks.takeLongest(ctx)) })
			}))
		}
		printGaps(fmt.Sprint(len(gaps), " steps"), gaps)
	}}
}

// ackGaps finds the longest time between two acknowledgements.
type ackGaps struct {
	count   atomic.Int64
	mu      sync.Mutex
	last    time.Time     // guarded by mu
	longest time.Duration // guarded by mu
}

func (a *ackGaps) note() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.longest = max(a.longest, time.Since(a.last))
	a.last = time.Now()
	a.count.Add(1)
}

// takeLongest waits until records flow again, and returns the longest gap since its last call.
func (a *ackGaps) takeLongest(ctx context.Context) (longest time.Duration) {
	want := a.count.Load() + 200
	await(ctx, "acknowledgements", func(context.Context) error {
		if missing := want - a.count.Load(); missing > 0 {
			return fmt.Errorf("%d are missing", missing)
		}
		return nil
	})
	a.mu.Lock()
	defer a.mu.Unlock()
	longest, a.longest = a.longest, 0
	return longest
}

func restartAll(ctx context.Context, c *cluster, stepDone func()) {
	for _, n := range c.Nodes {
		check(n.Stop(ctx))
		check(n.Start())
		check(c.NodeReady(ctx, n))
		stepDone()
	}
}

func replaceAll(ctx context.Context, c *cluster, stepDone func()) {
	for _, n := range c.RunningNodes() {
		must(c.Join(ctx))
		stepDone()
		check(c.Retire(ctx, n))
		stepDone()
	}
}

// growAndShrink adds two nodes, and then removes the leader and a follower.
func growAndShrink(ctx context.Context, c *cluster, stepDone func()) {
	for range 2 {
		must(c.Join(ctx))
		stepDone()
	}
	check(c.Retire(ctx, must(c.Leader(ctx))))
	stepDone()
	check(c.Retire(ctx, without(c.RunningNodes(), must(c.Leader(ctx)))[0]))
	stepDone()
}

// printUsage prints what the processes use during d, in rows with the given names.
func printUsage(ctx context.Context, title string, processes []*harness.Process, d time.Duration, names ...string) {
	var rows []row
	for i, u := range must(harness.MeasureUsage(ctx, processes, d)) {
		rows = append(rows, once(names[i], usageFigures(u)))
	}
	printTable(title, rows...)
}

func usageFigures(u harness.Usage) figures {
	return figures{{"% of a CPU", u.CPU}, {"resident MiB", mib(u.Memory)}, {"anonymous MiB", mib(u.OwnMemory)}}
}

func idleCost(ctx context.Context, b *bench) {
	c := b.up(ctx, harness.Options{Heartbeat: defaultHeartbeat})
	harness.Sleep(ctx, b.time/2) // lets the processes settle
	printUsage(ctx, "idle", append(c.nodes(), c.proxy.Process), b.time, "leader", "follower", "follower", "proxy")
}

// sidecars measures what a node spends on simulated proxies that only watch it and take part in gossip.
func sidecars(ctx context.Context, b *bench) {
	c := b.up(ctx, harness.Options{Heartbeat: defaultHeartbeat})
	harness.Sleep(ctx, b.time/2)
	before := must(harness.MeasureUsage(ctx, c.nodes(), b.time))
	for range b.proxies {
		for _, n := range c.Nodes {
			conn := must(c.Dial(c.proxy.Name, n))
			b.cleanup(conn.Close)
			b.background(ctx, 1, func(ctx context.Context, _ int) error {
				req := &nodev1.WatchClusterRequest{HeartbeatMs: 5000, OffsetsStep: 25_000} // as from a proxy without calls
				views, err := nodev1.NewNodeClient(conn).WatchCluster(ctx, req, grpc.WaitForReady(true))
				for err == nil {
					_, err = views.Recv()
				}
				return err
			})
		}
	}
	// During the handshakes, members would respond to probes so late that the nodes take them for failed.
	harness.Sleep(ctx, b.time)
	span := b.time
	members := min(b.members, b.proxies)
	if members > 0 {
		b.joinGossip(ctx, c, members)
		harness.Sleep(ctx, b.time)
		span = membershiptest.ExchangeInterval(members) // the longest cycle of gossip
	}
	var rows []row
	for i, u := range must(harness.MeasureUsage(ctx, c.nodes(), span)) {
		rows = append(rows, once(c.nodes()[i].Name, figures{{"% of a CPU", u.CPU - before[i].CPU}, {"anonymous MiB", mib(u.OwnMemory - before[i].OwnMemory)}}))
	}
	for _, n := range c.Nodes {
		alive := int(must(harness.Metrics(ctx, n.Admin))[`logd_gossip_members{role="proxy",state="alive"}`]) - 1 // without the real proxy
		if alive < members*99/100 {
			check(fmt.Errorf("%s has only %d of %d members: this machine is too slow for so many", n.Name, alive, members))
		}
	}
	printTable(fmt.Sprintf("added by %d proxies, %d in gossip", b.proxies, members), rows...)
}

// joinGossip adds n members, which contact every node as a proxy does.
func (b *bench) joinGossip(ctx context.Context, c *cluster, n int) {
	var members []*membershiptest.Sidecar
	b.cleanup(func() error {
		return parallel(ctx, len(members), func(_ context.Context, i int) error { return members[i].Close() })
	})
	label, key, nodes := c.Gossip()
	for i := range n {
		check(context.Cause(ctx))
		members = append(members, must(membershiptest.Join(membershiptest.Config{
			ID: fmt.Sprintf("sidecar%d.%08x", i, i), Host: c.Host(201 + i%50),
			Label: label, Key: must(membership.ParseKey(key)), Nodes: nodes, Sidecars: n,
		})))
	}
}

// catchUp compares the speed of a follower that is 1 GiB behind with that of sequential writes to its disk.
func catchUp(ctx context.Context, b *bench) {
	const size = 4 << 10
	c := b.upUnpacked(ctx)
	t := b.logd(ctx, c, c.proxied(), logproxy)
	follower := c.followers[0]
	n := b.scaled(1 << 30 / size)
	r := row{name: fmt.Sprint(n*size>>20, " MiB behind")}
	for range min(b.rounds, 3) { // each adds 3 GiB
		check(follower.Kill())
		fill(ctx, n, size, t)
		end := must(c.Stats(ctx, c.leader)).GetVisible()
		disk := b.diskSpeed(c.Dir())
		check(follower.Start())
		await(ctx, "the follower's start", func(ctx context.Context) error { _, err := c.Stats(ctx, follower); return err })
		speed := rate(func() int {
			// A handshake for each poll would take a fifth of the CPU time from the nodes.
			conn := must(c.Dial("admin", follower))
			defer conn.Close()
			await(ctx, "the follower's last record", func(ctx context.Context) error {
				s, err := nodev1.NewNodeClient(conn).Stats(ctx, &nodev1.StatsRequest{})
				if err == nil && s.GetVisible() < end {
					err = errors.New("the node is behind; is the disk full?")
				}
				return err
			})
			return n * size
		})
		r.rounds = append(r.rounds, figures{{"follower", speed / 1e6}, {"disk", disk / 1e6}, {"follower ÷ disk", speed / disk}})
	}
	printTable("MB/s", r)
}

// diskSpeed writes preallocated files with a sync after each MiB, and returns the bytes per second.
func (b *bench) diskSpeed(dir string) (speed float64) {
	check(b.scope("disk", func() {
		file := b.openRaw(b.tempDir(dir))
		block := newRecords(1, 1<<20)
		n := b.scaled(512)
		speed = rate(func() int {
			for range n {
				check(file.append(block))
			}
			return n << 20
		})
	}))
	return speed
}

// nodeMemory measures the peak of nodes with the default cache, after writes and reads of a log that exceeds it.
func nodeMemory(ctx context.Context, b *bench) {
	const streams = 4
	c := b.up(ctx, harness.Options{})
	t := b.logd(ctx, c, c.proxied(), logproxy)
	for _, size := range []int{small, large, 64 << 10} {
		n := b.scaled(min(b.records, 1<<30/size) / streams)
		check(parallel(ctx, streams, func(ctx context.Context, _ int) error {
			_, err := t.stream(ctx, size, work.UpTo(n))
			return err
		}))
	}
	for range 3 {
		check(t.readCount(ctx, 0, int(must(t.next(ctx)))))
	}
	var rows []row
	for _, p := range c.nodes() {
		rows = append(rows, once(p.Name, figures{{"peak resident MiB", mib(must(p.PeakMemory()))}}))
	}
	printTable("under load", rows...)
}
