package main

import (
	"context"
	"slices"
	"time"

	"github.com/logd-io/logd/test/harness"
)

var clusterSuite = suite{
	name: "cluster", about: "logd beside NATS JetStream and etcd", rounds: 3, time: 2 * time.Second,
	scenarios: []scenario{
		{"unary", func(ctx context.Context, b *bench) {
			b.unary(ctx, b.beside(ctx, jetStream, etcd), []int{1, 64, 256}, small, large)
		}},
		{"produce-stream", func(ctx context.Context, b *bench) {
			b.produceStream(ctx, b.besideCluster(ctx, b.upUnpacked(ctx), jetStream), small, large)
		}},
		{"consume-stream", func(ctx context.Context, b *bench) {
			b.consumeStream(ctx, b.besideCluster(ctx, b.upUnpacked(ctx), jetStream), small, large)
		}},
		{"tail", func(ctx context.Context, b *bench) { b.tail(ctx, b.beside(ctx, jetStream), producePause) }},
		{"queue-rate", func(ctx context.Context, b *bench) { b.queueRate(ctx, b.beside(ctx, jetStream)) }},
		{"queue-delay", func(ctx context.Context, b *bench) { b.queueDelay(ctx, b.beside(ctx, jetStream)) }},
	},
	extras: []scenario{{"waiting", waiting}, {"queue-work", queueWork}, {"queue-scheduled", queueScheduled}, {"full-state", fullState}},
}

// beside starts logd and other systems. Those have the easier task: they speak plaintext, and their clients know the
// leader.
func (b *bench) beside(ctx context.Context, others ...string) []target {
	return b.besideCluster(ctx, b.up(ctx, harness.Options{}), others...)
}

func (b *bench) besideCluster(ctx context.Context, c *cluster, others ...string) []target {
	targets := []target{b.logd(ctx, c, c.direct(), direct, others...)}
	if slices.Contains(b.targets, logproxy) {
		targets = append(targets, b.logd(ctx, c, c.proxied(), logproxy, others...))
	}
	start := map[string]func(context.Context, *cluster) target{jetStream: b.jetStream, etcd: b.etcd}
	for _, name := range others {
		if slices.Contains(b.targets, name) {
			targets = append(targets, start[name](ctx, c))
		}
	}
	return targets
}
