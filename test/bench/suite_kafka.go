package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/logd-io/logd/test/harness"
)

// The brokers start once, and stay for all later scenarios. So life comes first, when the machine is empty, and the
// latencies come late, when Kafka is warmest.
var kafkaSuite = suite{
	name: "kafka", about: "logd's own API and its Kafka listener, beside Apache Kafka with and without fsync", rounds: 3, time: time.Second,
	targets: []string{logproxy, listener, kafkaFsync, kafka},
	scenarios: []scenario{
		{"life", life},
		concurrent("many", func(b *bench) (int, int) { return b.conns, 1 }),
		concurrent("shared", func(*bench) (int, int) { return 1, 1 }),
		concurrent("topics", func(b *bench) (int, int) { return b.conns, b.scaled(100) }),
		{"sustained", sustainedStream},
		{"batches", func(ctx context.Context, b *bench) { b.compareSystems(ctx, b.batchProduces()) }},
		{"stream", func(ctx context.Context, b *bench) {
			for _, size := range flagOr(b.size, small, large) {
				b.compareSystems(ctx, b.oneStream(size, false))
			}
		}},
		{"stream-lz4", func(ctx context.Context, b *bench) { b.compareSystems(ctx, b.oneStream(cmp.Or(b.size, large), true)) }},
		reading("read", false),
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
		b.printTurns(ctx, w.title, contenders)
	}))
}

func concurrent(name string, spread func(*bench) (clients, topics int)) scenario {
	return scenario{name, func(ctx context.Context, b *bench) {
		clients, topics := spread(b)
		b.compareSystems(ctx, b.singleProduces(cmp.Or(b.calls, manyClients), clients, topics))
	}}
}

// sustainedStream charges a stream for the work that a burst puts off: logd packs all records, and Kafka's reach the disk.
// logd gets a new cluster each time, because a leader pauses between two requests to pack everything.
func sustainedStream(ctx context.Context, b *bench) {
	size := cmp.Or(b.size, large)
	n := b.scaled(512 << 20 / size)
	w := b.oneStream(size, false)
	var contenders []contender
	for _, name := range b.systemNames() {
		contenders = append(contenders, contenderOf(name, func(time.Duration) figures {
			s := b.systems(ctx, name)[0]
			ctx := b.limited(ctx, 0)
			on := b.setUp(ctx, s, w)
			b.settle(ctx)
			measured := s.processes(ctx).observe(func() result {
				writing := on.stream(ctx, w.values, upTo(n)).elapsed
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
	b.printTurns(ctx, fmt.Sprintf("%s, until %.0f MiB are packed or synced", w.title, mib(int64(n*size))), contenders)
}

// checkAllPacked fails unless each node reports that it has all records in packs. The metrics follow with a delay.
func (c *cluster) checkAllPacked(ctx context.Context) {
	for _, n := range c.Nodes {
		await(ctx, "the packs of "+n.Name, func(ctx context.Context) error {
			m, err := harness.Metrics(ctx, n.Admin)
			packed := m["logd_packs_bytes"]
			unpacked, isReported := m["logd_packs_unpacked_bytes"]
			if !isReported || packed == 0 || unpacked > 0 {
				return cmp.Or(err, fmt.Errorf("it has %.0f bytes of packs, and %.0f bytes are not packed", packed, unpacked))
			}
			return nil
		})
	}
}

func reading(name string, lz4 bool) scenario {
	return scenario{name, func(ctx context.Context, b *bench) {
		for _, size := range flagOr(b.size, small, large) {
			check(b.scope(describeRecords(size, lz4), func() { b.compareReads(ctx, size, lz4) }))
		}
	}}
}

// compareReads lets each system read a topic of its own, before and after logd packs. A topic exceeds logd's caches,
// and takes much longer to read than a client to connect.
func (b *bench) compareReads(ctx context.Context, size int, lz4 bool) {
	n := b.scaled(256 << 20 / size)
	w := b.oneStream(size, lz4)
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
		on.stream(filling, w.values, upTo(n))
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
	b.printTurns(ctx, "reading recent records, "+describeRecords(size, lz4), contenders)
	if logd != nil {
		if packed := sumOf(ctx, "logd_packs_written_bytes_total", logd.Nodes...); packed > 0 {
			check(fmt.Errorf("logd has written %.0f bytes of packs, so the comparison is invalid; is the disk almost full?", packed))
		}
		check(logd.packAll(ctx))
		logd.checkAllPacked(ctx)
		b.printTurns(ctx, "reading packed records, "+describeRecords(size, lz4), contenders)
	}
	for _, on := range filled {
		check(on.drop(ctx, on.topics))
	}
}

// idleSystems measures the clusters at rest after a stream.
func idleSystems(ctx context.Context, b *bench) {
	w := b.oneStream(large, false)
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
				s = b.newListeningCluster().system(name)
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
