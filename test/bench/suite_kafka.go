package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/logd-io/logd/test/bench/internal/work"
	"github.com/logd-io/logd/test/harness"
)

// The brokers start once, and stay for all later scenarios. So life comes first, when the machine is empty, and the
// latencies come late, when Kafka is warmest.
var kafkaSuite = suite{
	name: "kafka", about: "logd's own API and its Kafka listener, beside Apache Kafka with and without fsync", rounds: 3, time: time.Second,
	targets: []string{logproxy, listener, kafkaFsync, kafka, limit},
	scenarios: []scenario{
		{"life", life},
		concurrent("many", func(b *bench) (int, int) { return b.conns, 1 }),
		concurrent("shared", func(*bench) (int, int) { return 1, 1 }),
		concurrent("topics", func(b *bench) (int, int) { return b.conns, b.scaled(100) }),
		{"sustained", func(ctx context.Context, b *bench) {
			for _, shape := range shapes(b.kindsOr(allKinds...), flagOr(b.size, large)) {
				b.sustainedStream(ctx, valuesOf(shape))
			}
		}},
		{"batches", func(ctx context.Context, b *bench) { b.compareSystems(ctx, b.batchProduces()) }},
		streams("stream", func(b *bench, v values) workload { return b.oneStream(v, false) }, allKinds, small, large),
		streams("stream-default", func(_ *bench, v values) workload { return defaultStream(v) }, []work.Kind{work.JSON}, small, large),
		streams("stream-lz4", func(b *bench, v values) workload { return b.oneStream(v, true) }, allKinds, large),
		reading("read", false),
		{"transactions", transactions},
		{"beside-transactions", besideTransactions},
		{"one", func(ctx context.Context, b *bench) { b.compareSystems(ctx, b.singleProduces(1, 1, 1)) }},
		{"tail", func(ctx context.Context, b *bench) { b.compareSystems(ctx, b.deliveries()) }},
		{"idle", idleSystems},
	},
	extras: []scenario{reading("read-lz4", true)},
}

// printTurns prints a table in which the first figure has its range, and the noise has no ratio.
func (b *bench) printTurns(ctx context.Context, title string, contenders []contender) {
	rows := b.takeTurns(ctx, contenders)
	for i, r := range rows {
		if i >= len(contenders) {
			r = r.without(noiseColumn, jitColumn)
		}
		rows[i] = r.withRange()
	}
	printTable(title, rows...)
}

func (b *bench) compareSystems(ctx context.Context, w workload) {
	check(b.scope("table", func() {
		var contenders []contender
		for _, s := range b.systems(ctx, b.systemNames()...) {
			contenders = append(contenders, contenderOf(s.name, func(d time.Duration) figures { return b.runWorkload(ctx, s, w, d) }))
		}
		if w.isBulk {
			contenders = b.withLimit(contenders, func(d time.Duration) figures {
				return b.limitOfWrites(ctx, w.values, maxBulkBytes/w.values.Size, d, false)
			})
		}
		b.printTurns(ctx, w.title, contenders)
	}))
}

// withLimit adds the minimal pipeline to the contenders, if -targets selects it.
func (b *bench) withLimit(contenders []contender, measure func(time.Duration) figures) []contender {
	if !b.hasTarget(limit) {
		return contenders
	}
	return append(slices.Clip(contenders), contender{name: limit, measure: measure})
}

func streams(name string, load func(*bench, values) workload, kinds []work.Kind, sizes ...int) scenario {
	return scenario{name, func(ctx context.Context, b *bench) {
		for _, shape := range shapes(b.kindsOr(kinds...), flagOr(b.size, sizes...)) {
			b.compareSystems(ctx, load(b, valuesOf(shape)))
		}
	}}
}

func concurrent(name string, spread func(*bench) (clients, topics int)) scenario {
	return scenario{name, func(ctx context.Context, b *bench) {
		clients, topics := spread(b)
		b.compareSystems(ctx, b.singleProduces(cmp.Or(b.calls, manyClients), clients, topics))
	}}
}

// sustainedStream charges a stream for the work that a burst puts off: logd packs all records, and Kafka's reach the disk.
// logd gets a new cluster each time, because a leader pauses between two requests to pack everything.
func (b *bench) sustainedStream(ctx context.Context, v values) {
	size := v.Size
	n := b.scaled(512 << 20 / size)
	w := b.oneStream(v, false)
	var contenders []contender
	for _, name := range b.systemNames() {
		contenders = append(contenders, contenderOf(name, func(time.Duration) figures {
			s := b.systems(ctx, name)[0]
			ctx := b.limited(ctx, 0)
			on := b.setUp(ctx, s, w)
			b.settle(ctx)
			measured := s.processes(ctx).observe(func() result {
				writing := on.stream(ctx, w.values, work.UpTo(n)).elapsed
				finishing := timed(func() { check(s.finish(ctx)) })
				r := bulkResult(n, size, writing+finishing)
				r.extra = append(r.extra, figures{{"writing s", writing.Seconds()}, {"the rest s", finishing.Seconds()}}...)
				return r
			})
			if c, ok := s.servers.(*listeningCluster); ok {
				c.checkAllPacked(ctx)
			}
			w.values.checkStored(ctx, s, on.topics, on.first(), n, true)
			check(s.drop(ctx, on.topics))
			return measured
		}))
	}
	contenders = b.withLimit(contenders, func(time.Duration) figures { return b.limitOfWrites(ctx, v, n, 0, false) })
	b.printTurns(ctx, fmt.Sprintf("%s, until %.0f MiB are packed or synced", w.title, mib(int64(n*size))), contenders)
}

func reading(name string, lz4 bool) scenario {
	return scenario{name, func(ctx context.Context, b *bench) {
		for _, shape := range shapes(b.kindsOr(allKinds...), flagOr(b.size, small, large)) {
			check(b.scope(describeRecords(shape, lz4), func() { b.compareReads(ctx, valuesOf(shape), lz4) }))
		}
	}}
}

// compareReads lets each system read a topic of its own, before and after logd packs. A topic exceeds logd's caches,
// and takes much longer to read than a client to connect.
func (b *bench) compareReads(ctx context.Context, v values, lz4 bool) {
	size := v.Size
	n := b.scaled(256 << 20 / size)
	w := b.oneStream(v, lz4)
	var logd *listeningCluster
	var filled []setup
	var contenders []contender
	for _, s := range b.systems(ctx, b.systemNames()...) {
		filling := b.limited(ctx, 0)
		on := b.setUp(filling, s, w)
		if c, ok := s.servers.(*listeningCluster); ok {
			logd = c
			c.delayPacking(ctx, on.topics[0])
		}
		on.stream(filling, w.values, work.UpTo(n))
		w.values.checkStored(filling, s, on.topics, on.first(), n, true) // also warms up
		filled = append(filled, on)
		contenders = append(contenders, contenderOf(s.name, func(d time.Duration) figures {
			ctx := b.limited(ctx, d)
			b.settle(ctx)
			return s.processes(ctx).observe(func() result {
				passes := must(closedLoop(ctx, 1, d, func(ctx context.Context, _ int) error {
					return w.values.readOrdered(ctx, s, on.topics[0], on.first(), n)
				}))
				return bulkResult(passes.records*n, size, passes.elapsed)
			})
		}))
	}
	printReads := func(place string, how storage) {
		all := contenders
		if b.hasTarget(limit) {
			all = b.withLimit(contenders, b.limitOfReads(ctx, v, n, how))
		}
		b.printTurns(ctx, fmt.Sprintf("reading %s records, %s", place, describeRecords(v.Shape, lz4)), all)
	}
	printReads(recent, plainStorage)
	if logd != nil {
		logd.checkNothingPacked(ctx)
		check(logd.packAll(ctx))
		logd.checkAllPacked(ctx)
		printReads(packed, storageOf(v, decodedByReader))
	}
	for _, on := range filled {
		check(on.drop(ctx, on.topics))
	}
}

// idleSystems measures the clusters at rest after a stream.
func idleSystems(ctx context.Context, b *bench) {
	w := b.oneStream(newValues(large), false)
	var contenders []contender
	sameServers := func(x, y string) bool { return isKafka(x) == isKafka(y) }
	for _, s := range b.systems(ctx, slices.CompactFunc(b.systemNames(), sameServers)...) {
		b.runWorkload(ctx, s, w, b.time)
		contenders = append(contenders, contenderOf(s.name, func(d time.Duration) figures {
			servers := s.processes(ctx).servers()
			b.settle(ctx)
			var sum harness.Usage
			for _, u := range must(harness.MeasureUsage(ctx, servers, 2*d)) {
				sum.CPU += u.CPU
				sum.Memory += u.Memory
				sum.OwnMemory += u.OwnMemory
			}
			return usageFigures(sum)
		}))
	}
	b.printTurns(ctx, "all servers at rest", contenders)
}

// life starts an empty cluster, and kills its leader. Making certificates and formatting folders do not count. Kafka runs
// once in each round, since fsync changes neither figure.
func life(ctx context.Context, b *bench) {
	w := b.singleProduces(1, 1, 1)
	var contenders []contender
	for _, name := range slices.CompactFunc(b.systemNames(), func(x, y string) bool { return isKafka(x) && isKafka(y) }) {
		contenders = append(contenders, contenderOf(name, func(time.Duration) figures {
			ctx := b.limited(ctx, 0)
			var s *system
			if isKafka(name) {
				s = b.newBrokers(ctx).system(name)
			} else {
				s = b.newListeningCluster(b.bin).system(name)
			}
			b.settle(ctx)
			begun := time.Now()
			s.start(ctx)
			on := b.setUp(ctx, s, w)
			started := time.Since(begun)
			b.settle(ctx)
			memory := s.processes(ctx).memory()
			pause := on.writeThroughFailover(ctx, w.values)
			return append(figures{{"pause after kill -9 s", pause.Seconds()}, {"start to first write s", started.Seconds()}}, memory...)
		}))
	}
	b.printTurns(ctx, "a new cluster", contenders)
}
