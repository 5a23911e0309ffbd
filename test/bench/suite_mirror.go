package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"time"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/test/bench/internal/work"
	"github.com/logd-io/logd/test/harness"
)

var mirrorSuite = suite{
	name: "mirror", about: "a mirror beside a client that copies between two clusters", rounds: 3, time: 10 * time.Second,
	scenarios: []scenario{
		{"small", func(ctx context.Context, b *bench) { b.mirrorRate(ctx, b.scaled(200_000), small) }},
		{"large", func(ctx context.Context, b *bench) { b.mirrorRate(ctx, b.scaled(12_000), 16<<10) }},
	},
	extras: []scenario{{"topics", mirrorTopics}},
}

// site is a cluster and a client of its leader.
type site struct {
	*cluster
	admin *client.Client
}

func (b *bench) site(ctx context.Context) site {
	c := b.up(ctx, harness.Options{Heartbeat: 2 * steadyHeartbeat})
	return site{c, b.client(ctx, c.as("admin", c.leader))}
}

// mirror starts a mirror of the pattern, and returns it with the time until the given record has arrived.
func (b *bench) mirror(ctx context.Context, from, to site, pattern, topic string, offset int) (*harness.Process, time.Duration) {
	p := harness.NewMirror(from.Cluster, to.Cluster, pattern)
	begun := time.Now()
	check(p.Start())
	b.cleanup(p.Kill)
	await(ctx, "the mirror's last record", func(ctx context.Context) error {
		_, err := to.admin.Topic(topic).Read(ctx, uint64(offset))
		return err
	})
	return p, time.Since(begun)
}

// mirrorRate fills a new topic in each round, and has a client and a mirror copy it.
func (b *bench) mirrorRate(ctx context.Context, n, size int) {
	from := b.site(ctx)
	to := b.site(ctx)
	round := 0
	source := b.connect(ctx, from.mutualTLS(from.leader))
	printTable("records/s", b.repeat(ctx, fmt.Sprint(size, " B"), func() figures {
		round++
		topic := fmt.Sprint("round", round)
		must(harness.Produce(ctx, harness.InTopic(source, topic), size, work.UpTo(n)))
		streamed := rate(func() int {
			p := must(to.admin.Topic(topic+".streamed").Producer(ctx, 4096))
			err := from.admin.Topic(topic).ConsumeRange(ctx, 0, uint64(n), func(r *logv1.Record) error { return p.Send(ctx, r) })
			check(errors.Join(err, p.Close(ctx)))
			return n
		})
		p, took := b.mirror(ctx, from, to, topic, topic, n-1)
		mirrored := float64(n) / took.Seconds()
		return figures{{"mirror", mirrored}, {"mirror ÷ client", mirrored / streamed}, {"peak MiB", mib(must(p.PeakMemory()))}}
	}))
}

// mirrorTopics measures the start, the idle cost and the promotion of a mirror of 10,000 topics.
func mirrorTopics(ctx context.Context, b *bench) {
	const perBatch = 50
	from := b.site(ctx)
	to := b.site(ctx)
	n := b.scaled(10_000)
	for first := 0; first < n; first += perBatch {
		parts := make([]*logv1.TopicRecords, min(perBatch, n-first))
		for i := range parts {
			parts[i] = from.admin.Topic(fmt.Sprint("t", first+i)).Part(&logv1.Record{})
		}
		must(from.admin.ProduceBatch(ctx, fmt.Sprint(first), parts...))
	}
	p, copied := b.mirror(ctx, from, to, "*", fmt.Sprint("t", n-1), 0)
	harness.Sleep(ctx, b.time) // lets the clusters settle
	idle := must(harness.MeasureUsage(ctx, []*harness.Process{p}, b.time))[0]
	peak := must(p.PeakMemory())
	promoted := timed(func() {
		args := append([]string{"mirror", "promote"}, harness.MirrorFlags(from.Cluster, to.Cluster)...)
		if out, err := exec.CommandContext(ctx, p.Path, args...).CombinedOutput(); err != nil {
			check(fmt.Errorf("%w: %.1000s", err, out))
		}
	})
	printTable(fmt.Sprint(n, " topics"), once("mirror", figures{
		{"copy s", copied.Seconds()}, {"promotion s", promoted.Seconds()}, {"peak MiB", mib(peak)}, {"idle % of a CPU", idle.CPU},
	}))
}
