package main

import (
	"context"
	"time"

	"github.com/logd-io/logd/test/harness"
)

var topicsSuite = suite{
	name: "topics", about: "one topic and many beside the unnamed log of another version", rounds: 9, time: time.Second,
	scenarios: []scenario{
		{"consume", func(ctx context.Context, b *bench) { b.consumeStream(ctx, b.topicTargets(ctx, false), small) }},
		{"unary", func(ctx context.Context, b *bench) { b.unary(ctx, b.topicTargets(ctx, true), []int{64}, small) }},
		{"stream", func(ctx context.Context, b *bench) { b.produceStream(ctx, b.topicTargets(ctx, false), small) }},
	},
}

// topicTargets starts a cluster for the topic default, one for named topics, and one of the other version.
func (b *bench) topicTargets(ctx context.Context, withMany bool) []target {
	unnamed := b.up(ctx, harness.Options{})
	named := b.up(ctx, harness.Options{})
	targets := []target{
		b.logd(ctx, unnamed, unnamed.proxied(), "unnamed", old),
		b.logd(ctx, named, named.proxied().inTopics(1), "1 topic", "unnamed", old),
	}
	if withMany {
		targets = append(targets, b.logd(ctx, named, named.proxied().inTopics(64), "64 topics", "1 topic"))
	}
	if b.old != "" {
		c := b.up(ctx, harness.Options{Bin: b.old})
		targets = append(targets, b.logd(ctx, c, c.proxied(), old))
	}
	return targets
}
