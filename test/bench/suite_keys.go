package main

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync/atomic"
	"time"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/test/bench/internal/work"
	"github.com/logd-io/logd/test/harness"
)

var keysSuite = suite{
	name: "keys", about: "conditions and reads by key, beside NATS JetStream and etcd", rounds: 3, time: 2 * time.Second,
	scenarios: []scenario{{"beside", keysBeside}, {"many-keys", manyKeys}, {"bulk", bulkKeys}},
}

// keyStore is a target by key. A key's version is 0 while it is absent.
type keyStore struct {
	// put fails unless the key has that version, and returns the next.
	put func(ctx context.Context, client int, key string, value []byte, version uint64) (uint64, error)
	get func(ctx context.Context, client int, key string) ([]byte, error)
}

// accounts are numbered keys in a store. Each value begins with its key, and about half of it compresses away.
type accounts struct {
	keyStore
	prefix   string // targets may share a log
	versions []uint64
}

func (a *accounts) key(i int) string { return a.prefix + work.Key(i) }

func valueOf(key string) []byte {
	value := append(make([]byte, 0, small+16), key...)
	for len(value) < small {
		value = strconv.AppendUint(value, rand.Uint64(), 16)
	}
	return value[:small]
}

func (a *accounts) update(ctx context.Context, client, i int) (err error) {
	a.versions[i], err = a.put(ctx, client, a.key(i), valueOf(a.key(i)), a.versions[i])
	return err
}

// randomReads is the load of clients that read the accounts of their target.
func randomReads(clients int, byTarget map[string]*accounts) load {
	return func(ctx context.Context, t target, d time.Duration) result {
		a := byTarget[t.name]
		return must(closedLoop(ctx, clients, d, func(ctx context.Context, client int) error {
			key := a.key(rand.IntN(len(a.versions)))
			if value, err := a.get(ctx, client, key); !bytes.HasPrefix(value, []byte(key)) {
				return cmp.Or(err, fmt.Errorf("key %s has the value %q", key, value))
			}
			return nil
		}))
	}
}

// keysBeside gives each writer keys of its own, so no condition may fail.
func keysBeside(ctx context.Context, b *bench) {
	c := b.up(ctx, harness.Options{})
	clients := cmp.Or(b.calls, 64)
	targets := b.besideCluster(ctx, c, jetStream, etcd)
	byTarget := make(map[string]*accounts)
	each := b.scaled(32_000 / clients)
	for _, t := range targets {
		a := &accounts{t.keys(ctx), t.name, make([]uint64, each*clients)}
		check(parallel(ctx, clients, func(ctx context.Context, client int) (err error) {
			for i := 0; i < each && err == nil; i++ {
				err = a.update(ctx, client, client*each+i)
			}
			return err
		}))
		if _, err := a.put(ctx, 0, a.key(0), nil, 0); err == nil {
			check(fmt.Errorf("%s ignores conditions", t.name))
		}
		byTarget[t.name] = a
	}
	title := fmt.Sprintf(", %d in flight, %d keys", clients, each*clients)
	b.compare(ctx, "conditional appends"+title, targets, func(ctx context.Context, t target, d time.Duration) result {
		r := must(closedLoop(ctx, clients, d, func(ctx context.Context, client int) error {
			return byTarget[t.name].update(ctx, client, client*each+rand.IntN(each))
		}))
		r.written = r.records
		return r
	})
	b.compare(ctx, "reads of recent keys"+title, targets, randomReads(clients, byTarget))
	check(c.packAll(ctx))
	b.compare(ctx, "reads of packed keys"+title, targets, randomReads(clients, byTarget))
}

// loadKeys writes the first n accounts to the default topic, in batches through the proxy.
func (b *bench) loadKeys(ctx context.Context, c *cluster, n int) {
	const batch = 1000
	client := logv1.NewTopicsClient(b.connect(ctx, plaintext(c.proxy.Addr)))
	var taken atomic.Int64
	check(parallel(ctx, 4, func(ctx context.Context, _ int) (err error) {
		for end := int(taken.Add(batch)); end-batch < n && err == nil; end = int(taken.Add(batch)) {
			part := &logv1.TopicRecords{Topic: "default"}
			for i := end - batch; i < min(end, n); i++ {
				key := new(accounts).key(i)
				part.Records = append(part.Records, &logv1.Record{Key: []byte(key), Value: valueOf(key)})
			}
			req := &logv1.ProduceBatchRequest{Parts: []*logv1.TopicRecords{part}}
			for _, err = client.ProduceBatch(ctx, req); apierr.ReasonOf(err) == apierr.ReasonOverloaded; _, err = client.ProduceBatch(ctx, req) {
				harness.Sleep(ctx, 100*time.Millisecond)
			}
		}
		return err
	}))
}

// keyMemory returns the memory of the index and of the whole process, each on the node with most.
func (c *cluster) keyMemory(ctx context.Context) figures {
	var index, process int64
	for _, n := range c.Nodes {
		index, process = max(index, int64(must(harness.Metrics(ctx, n.Admin))["logd_keys_memory_bytes"])), max(process, must(n.OwnMemory()))
	}
	return figures{{"index MiB", mib(index)}, {"node MiB", mib(process)}}
}

// manyKeys reads packed records through the proxy, in two clusters of different sizes.
func manyKeys(ctx context.Context, b *bench) {
	var targets []target
	var clusters []*cluster
	var memory []row
	byTarget := make(map[string]*accounts)
	few := b.scaled(200_000)
	for _, n := range []int{few, 10 * few} {
		c := b.up(ctx, harness.Options{NodeConfig: "log { scrub_rate = 0 }"})
		t := b.logd(ctx, c, c.proxied(), fmt.Sprint(n, " keys"), fmt.Sprint(n/10, " keys"))
		byTarget[t.name] = &accounts{keyStore: t.keys(ctx), versions: make([]uint64, n)}
		b.loadKeys(ctx, c, n)
		targets, clusters, memory = append(targets, t), append(clusters, c), append(memory, once(t.name+", after the load", c.keyMemory(ctx)))
		check(c.packAll(ctx))
		c.awaitMerges(ctx)
	}
	for _, clients := range flagOr(b.calls, 1, 64) {
		b.compare(ctx, fmt.Sprintf("reads through the proxy, %d in flight", clients), targets, randomReads(clients, byTarget))
	}
	for i, c := range clusters {
		memory = append(memory, once(targets[i].name+", packed and read", c.keyMemory(ctx)))
	}
	printTable("memory", memory...)
}

// bulkKeys loads the same records into a new cluster, with and without an index.
func bulkKeys(ctx context.Context, b *bench) {
	n := b.scaled(1_500_000)
	rows := []row{{name: "with keys"}, {name: "without"}}
	for turn := range 2 * b.rounds {
		r := &rows[turn%2]
		r.rounds = append(r.rounds, b.measure(ctx, r.name, func() figures {
			c := b.up(ctx, harness.Options{})
			if r == &rows[0] {
				c.keysOver(ctx, nil)
			}
			writing := timed(func() { b.loadKeys(ctx, c, n) })
			packing := timed(func() { check(c.packAll(ctx)) })
			return figures{
				{"records/s", float64(n) / writing.Seconds()}, {"until packed", float64(n) / (writing + packing).Seconds()},
				{"bytes a record", must(harness.Metrics(ctx, c.leader.Admin))["logd_packs_bytes"] / float64(n)},
			}
		}))
	}
	printTable(fmt.Sprintf("%d records of %d B", n, small), append(rows, rows[0].dividedBy(rows[1]))...)
}
