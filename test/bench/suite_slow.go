package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/test/harness"
)

const (
	// plainProxy is a logproxy with avoid_slow = false.
	plainProxy = "avoid_slow off"

	readDeadline = 200 * time.Millisecond
	readInterval = 2 * time.Millisecond
	// onset is the first part of a fault, which is measured separately.
	onset = time.Second
	// patientHeartbeat keeps a starved follower from calling an election.
	patientHeartbeat = 3 * time.Second
)

// balancer is a proxy that spreads reads over both followers.
type balancer struct {
	name   string
	client logv1.LogClient
	admin  string // empty unless it is a logproxy
}

// fault slows a follower down until ctx ends.
type fault func(ctx context.Context, follower *harness.Node) error

func noFault(context.Context, *harness.Node) error { return nil }

// starve lets the follower run for 20 ms in every 420.
func starve(ctx context.Context, follower *harness.Node) (err error) {
	for err == nil && ctx.Err() == nil {
		stopped, cancel := context.WithTimeout(ctx, 400*time.Millisecond)
		err = freeze(stopped, follower)
		cancel()
		harness.Sleep(ctx, 20*time.Millisecond)
	}
	return err
}

func freeze(ctx context.Context, follower *harness.Node) error {
	if err := follower.Signal(syscall.SIGSTOP); err != nil {
		return err
	}
	<-ctx.Done()
	return follower.Signal(syscall.SIGCONT)
}

// upWithTwoProxies starts a cluster with one record, and returns its logproxy and another with avoid_slow = false.
func (b *bench) upWithTwoProxies(ctx context.Context) (*cluster, []balancer) {
	c := b.up(ctx, harness.Options{Heartbeat: patientHeartbeat})
	plain := must(c.AddProxy("consume { avoid_slow = false }"))
	check(errors.Join(plain.Start(), c.Ready(ctx)))
	balancers := []balancer{
		{logproxy, logv1.NewLogClient(b.connect(ctx, plaintext(c.proxy.Addr))), c.proxy.Admin},
		{plainProxy, logv1.NewLogClient(b.connect(ctx, plaintext(plain.Addr))), plain.Admin},
	}
	check(balancers[0].produce(ctx))
	return c, balancers
}

// slowFollower measures reads of single records while one of two followers is slow.
func slowFollower(ctx context.Context, b *bench) {
	c, balancers := b.upWithTwoProxies(ctx)
	for _, name := range b.targets {
		if name == nginx || name == haproxy {
			for _, leastBusy := range []bool{false, true} {
				peer, addr := b.startPeer(c, name, leastBusy, c.followers...)
				balancers = append(balancers, balancer{name: peer.Name, client: logv1.NewLogClient(b.connect(ctx, plaintext(addr)))})
			}
		}
	}

	for _, f := range []struct {
		title string
		fault fault
	}{{"both followers healthy", noFault}, {"one follower starved", starve}, {"one follower frozen", freeze}} {
		var contenders []contender
		for _, via := range balancers {
			contenders = append(contenders, contender{name: via.name, measure: func(d time.Duration) figures { return c.readUnder(ctx, via, f.fault, d) }})
		}
		printTable(f.title+", 500 reads/s", b.takeTurns(ctx, contenders)...)
	}
}

// healthyFollowers measures what avoid_slow costs while no follower is slow.
func healthyFollowers(ctx context.Context, b *bench) {
	_, balancers := b.upWithTwoProxies(ctx)
	for _, writers := range []int{0, 8} {
		var contenders []contender
		for _, via := range balancers {
			contenders = append(contenders, contender{name: via.name, measure: func(d time.Duration) figures { return via.readFlatOut(ctx, writers, d) }})
		}
		contenders[0].versus = []string{plainProxy}
		printTable(fmt.Sprintf("both followers healthy, %d readers, %d writers", manyClients, writers), b.interleave(ctx, contenders)...)
	}
}

func (via balancer) produce(ctx context.Context) error {
	_, err := via.client.Produce(ctx, &logv1.ProduceRequest{Record: &logv1.Record{Value: make([]byte, small)}})
	return err
}

func (via balancer) read(ctx context.Context) error {
	_, err := via.client.Consume(ctx, &logv1.ConsumeRequest{})
	return err
}

// awaitAllNodes waits until a logproxy uses every node, so that a measurement does not profit from the one before.
func (via balancer) awaitAllNodes(ctx context.Context) {
	if via.admin == "" {
		return
	}
	await(ctx, via.name+" uses all nodes", func(ctx context.Context) error {
		if healthy := via.sum(ctx, "logproxy_upstream_healthy{"); healthy != 3 {
			return fmt.Errorf("it uses %.0f", healthy)
		}
		return nil
	})
}

// sum adds up the series of a logproxy whose names begin with prefix.
func (via balancer) sum(ctx context.Context, prefix string) (sum float64) {
	for series, value := range must(harness.Metrics(ctx, via.admin)) {
		if strings.HasPrefix(series, prefix) {
			sum += value
		}
	}
	return sum
}

// readUnder reads for the onset of a fault, and then for d.
func (c *cluster) readUnder(ctx context.Context, via balancer, f fault, d time.Duration) figures {
	via.awaitAllNodes(ctx)
	via.readSteadily(ctx, onset/2) // connections open, and the follower recovers from the last fault
	faulty, endFault := context.WithCancel(ctx)
	defer endFault()
	ended := make(chan error, 1)
	go func() { ended <- f(faulty, c.followers[0]) }()
	took, failed := via.readSteadily(ctx, onset+d)
	endFault()
	check(<-ended)
	if must(c.Leader(ctx)) != c.leader {
		check(errors.New("the leader has changed, so the comparison is invalid"))
	}
	first, later := took[:onset/readInterval], took[onset/readInterval:]
	return figures{
		{"failed %", 100 * float64(failed) / float64(len(took))},
		{"first second: p99 ms", ms(percentile(first, 99))}, {"later: p50 ms", ms(percentile(later, 50))}, {"p99 ms", ms(percentile(later, 99))},
	}
}

// readSteadily starts reads at a fixed rate, however long they take. It returns their durations in the order of their
// starts, and how many have failed.
func (via balancer) readSteadily(ctx context.Context, d time.Duration) (took []time.Duration, failed int64) {
	took = make([]time.Duration, d/readInterval)
	var failures atomic.Int64
	var reads sync.WaitGroup
	begun := time.Now()
	for i := range took {
		harness.Sleep(ctx, time.Until(begun.Add(time.Duration(i)*readInterval)))
		reads.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, readDeadline)
			defer cancel()
			took[i] = timed(func() {
				if via.read(ctx) != nil {
					failures.Add(1)
				}
			})
		})
	}
	reads.Wait()
	return took, failures.Load()
}

// readFlatOut measures how fast many clients read through a logproxy, while others write in the same session.
func (via balancer) readFlatOut(ctx context.Context, writers int, d time.Duration) figures {
	via.awaitAllNodes(ctx)
	const hedges, avoidances = "logproxy_forward_hedges_total", "logproxy_upstream_avoidances_total"
	hedgesBefore, avoidancesBefore := via.sum(ctx, hedges), via.sum(ctx, avoidances)
	written := make(chan error, 1)
	go func() {
		_, err := closedLoop(ctx, writers, d, func(ctx context.Context, _ int) error { return via.produce(ctx) })
		written <- err
	}()
	r := must(closedLoop(ctx, manyClients, d, func(ctx context.Context, _ int) error { return via.read(ctx) }))
	check(<-written)
	return slices.Concat(r.figures(), figures{
		{"extra reads %", 100 * (via.sum(ctx, hedges) - hedgesBefore) / float64(r.records)},
		{"avoidances", via.sum(ctx, avoidances) - avoidancesBefore},
	})
}
