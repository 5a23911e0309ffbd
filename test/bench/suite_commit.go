package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/test/bench/internal/work"
	"github.com/logd-io/logd/test/harness"
)

var commitSuite = suite{
	name: "commit", about: "durable produces on slow disks, with programs from slowdisk.sh", rounds: 5, time: 500 * time.Millisecond,
	scenarios: []scenario{slowDisk(0), slowDisk(time.Millisecond), slowDisk(4 * time.Millisecond), {"bulk", bulkOnSlowDisk}},
}

// slowDisk measures produces while each sync takes longer by the delay.
func slowDisk(delay time.Duration) scenario {
	return scenario{"sync+" + delay.String(), func(ctx context.Context, b *bench) {
		dir := b.dir
		size := cmp.Or(b.size, small)
		if delay > 0 {
			dir = b.memoryDir
		}
		check(os.Setenv("SLOW_SYNC", delay.String()))
		c := b.up(ctx, harness.Options{Dir: dir})
		leaders := []target{b.logd(ctx, c, c.direct(), direct, "old direct", "lower bound")}
		proxies := []target{b.logd(ctx, c, c.proxied(), logproxy, "old logproxy")}
		if b.old != "" {
			c := b.up(ctx, harness.Options{Dir: dir, Bin: b.old})
			leaders = append(leaders, b.logd(ctx, c, c.direct(), "old direct"))
			proxies = append(proxies, b.logd(ctx, c, c.proxied(), "old logproxy"))
		}
		serial := append(calls(1, size).on(ctx, leaders), b.lowerBound(ctx, leaders[0], dir, delay))
		printTable(fmt.Sprintf("1 in flight, %d B", size), b.interleave(ctx, serial)...)
		b.unary(ctx, slices.Concat(leaders, proxies), []int{8, 64}, size)
		// Proxies and leaders delay a batch briefly, so that callers that have just had a response can add their next
		// records. An open loop shows what that costs other callers.
		b.compare(ctx, "2,000 calls a second at random times", proxies, randomCalls(2000, size))
	}}
}

// lowerBound measures the least time that a commit can take: a sync, a call that writes nothing, and a round trip
// between nodes, which it estimates as another such call.
func (b *bench) lowerBound(ctx context.Context, leader target, dir string, delay time.Duration) contender {
	return contender{name: "lower bound", measure: func(d time.Duration) figures {
		file := b.openRaw(b.tempDir(dir))
		block := newRecords(1, 256)
		check(file.append(block)) // allocates the file
		syncs := must(closedLoop(ctx, 1, d/2, func(context.Context, int) error {
			err := file.append(block)
			// Block the thread as the slowed programs do, to include the kernel's delay in waking it.
			pause := unix.NsecToTimeval(int64(delay))
			_, _ = unix.Select(0, nil, nil, nil, &pause) // a signal would shorten only one pause of many
			return err
		}))
		empty := must(closedLoop(ctx, 1, d/2, func(ctx context.Context, _ int) error {
			_, err := leader.next(ctx)
			return err
		}))
		oneSync := syncs.figures().get(p50)
		return figures{{p50, oneSync + 2*empty.figures().get(p50)}, {"sync ms", oneSync}}
	}}
}

// bulkOnSlowDisk measures how many bytes pass one proxy while each sync takes 10 ms longer.
func bulkOnSlowDisk(ctx context.Context, b *bench) {
	check(os.Setenv("SLOW_SYNC", "10ms"))
	v := newValues(cmp.Or(b.size, large))
	for _, p := range []struct{ producers, window int }{{1, client.DefaultWindow}, {1, b.window}, {cmp.Or(b.calls, 8), client.DefaultWindow}} {
		// Each measurement has a new cluster, which frees the memory of its files.
		of := func(name, bin string, versus ...string) contender {
			return contender{name, versus, func(d time.Duration) figures {
				c := b.up(ctx, harness.Options{Dir: b.memoryDir, Bin: bin})
				t := b.logd(ctx, c, c.proxied().withConns(1), name)
				l := b.producers(ctx, c, p.producers, p.window, v)
				l.run(ctx, t, d/2) // lets the flow-control windows grow
				return l.run(ctx, t, 2*d).figures()
			}}
		}
		contenders := []contender{of(logproxy, b.bin, "old logproxy")}
		if b.old != "" {
			contenders = append(contenders, of("old logproxy", b.old))
		}
		printTable(fmt.Sprintf("sync+10ms, %d B, producers: %d, window: %d", v.Size, p.producers, p.window), b.takeTurns(ctx, contenders)...)
	}
}

// producers is the load of n streams to the proxy, each on its own connection.
func (b *bench) producers(ctx context.Context, c *cluster, n, window int, v values) load {
	clients := make([]*client.Client, n)
	for i := range clients {
		clients[i] = b.client(ctx, plaintext(c.proxy.Addr))
	}
	return func(ctx context.Context, _ target, d time.Duration) result {
		var total atomic.Int64
		begun := time.Now()
		check(parallel(ctx, n, func(ctx context.Context, i int) error {
			acked, err := work.ProduceWhile(ctx, clients[i].Log(), window, v.At, work.During(d))
			total.Add(int64(acked))
			return err
		}))
		return bulkResult(int(total.Load()), v.Size, time.Since(begun))
	}
}
