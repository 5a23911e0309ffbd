package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/logd-io/logd/internal/replica/store/bucket/s3/s3test"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/test/harness"
)

var bucketSuite = suite{
	name: "bucket", about: "a cluster with a bucket, beside one with local disks alone", rounds: 3, time: 4 * time.Second,
	scenarios: []scenario{{"produce", produceWithBucket}, {"read", readEvicted}, {"replace", replaceWithBucket}},
}

const (
	withBucket, localOnly = "bucket", "local"
	storeLatency          = 30 * time.Millisecond
	// minSize is the lowest local_size.
	minSize = 64 << 10

	bucketRequests  = "logd_bucket_requests_total"
	uploadedBytes   = `logd_bucket_transferred_bytes_total{direction="upload"}`
	downloadedBytes = `logd_bucket_transferred_bytes_total{direction="download"}`
)

// objectStore starts a store in this process, so its CPU time counts as the clients'. It keeps its objects in memory, and checks
// no signatures.
func (b *bench) objectStore() harness.Bucket {
	server := must(s3test.Start())
	b.cleanup(func() error { server.Close(); return nil })
	server.SetLatency(storeLatency)
	return harness.Bucket{Endpoint: server.Endpoint, Name: s3test.Bucket, AccessKey: s3test.AccessKey, SecretKey: s3test.SecretKey}
}

// upWithBucket starts a cluster with a store of its own. With localBytes 0 it has no bucket.
func (b *bench) upWithBucket(ctx context.Context, segmentBytes, localBytes int) *cluster {
	config := fmt.Sprintf("log {\n segment_size = %d\n scrub_rate = 0\n}\n", max(segmentBytes, minSize))
	if localBytes > 0 {
		config += must(b.objectStore().Block(b.tempDir(b.dir), "bench", fmt.Sprint("local_size = ", max(localBytes, minSize))))
	}
	return b.up(ctx, harness.Options{NodeConfig: config})
}

// sumOf adds the nodes' series whose names begin so.
func sumOf(ctx context.Context, prefix string, nodes ...*harness.Node) (sum float64) {
	for _, n := range nodes {
		for series, value := range must(harness.Metrics(ctx, n.Admin)) {
			if strings.HasPrefix(series, prefix) {
				sum += value
			}
		}
	}
	return sum
}

// produceWithBucket uses small segments, so that packs are uploaded and evicted within a measurement.
func produceWithBucket(ctx context.Context, b *bench) {
	compare := func(title string, l load) {
		of := func(name string, localBytes int, versus ...string) contender {
			return contender{name, versus, func(d time.Duration) figures {
				c := b.upWithBucket(ctx, 1<<20, localBytes)
				t := b.withOrders(ctx, c, name)
				must(t.write(ctx, 0, nil))
				await(ctx, "the first restore point", func(ctx context.Context) error { // uploads have then begun
					if localBytes > 0 && sumOf(ctx, "logd_bucket_restore_point_timestamp_seconds", c.leader) == 0 {
						return errors.New("there is none")
					}
					return nil
				})
				measured := l.run(ctx, t, d).figures()
				return append(measured, figures{{"uploaded MiB", sumOf(ctx, uploadedBytes, c.Nodes...) / (1 << 20)}}...)
			}}
		}
		printTable(title, b.interleave(ctx, []contender{of(withBucket, 4<<20, localOnly), of(localOnly, 0)})...)
	}
	compare("64 in flight, 400 B", calls(64, orderBytes))
	compare("one Producer of JSON", streaming(orderBytes))
}

// history starts a cluster, writes JSON as space does, and waits for packing and uploads. Its figures leave out the end of
// the log, which stays unpacked.
func (b *bench) history(ctx context.Context, size, segmentBytes, localBytes int) (*cluster, figures) {
	c := b.upWithBucket(ctx, segmentBytes, localBytes)
	b.writeOrders(ctx, c, int64(size))
	unpacked := func() float64 { return sumOf(ctx, "logd_packs_unpacked_bytes", c.leader) }
	check(harness.Within(ctx, time.Hour, "packing and uploads", func() error {
		c.awaitMerges(ctx)
		if pending := sumOf(ctx, "logd_bucket_pending_bytes", c.leader); pending > 0 || unpacked() > float64(6*max(segmentBytes, minSize)) {
			return fmt.Errorf("%.0f bytes are not packed, and %.0f not uploaded", unpacked(), pending)
		}
		return nil
	}))
	packed := float64(size) - unpacked()
	return c, figures{
		{"CPU s/GiB", target{nodes: c.nodes()}.cpu().get(serversCPU) / 1e6 / float64(size) * (1 << 30)},
		{"requests/GiB", sumOf(ctx, bucketRequests, c.Nodes...) / packed * (1 << 30)},
		{"PUTs/GiB", sumOf(ctx, bucketRequests+`{op="put"`, c.Nodes...) / packed * (1 << 30)},
		{"uploaded ÷ JSON", sumOf(ctx, uploadedBytes, c.Nodes...) / packed},
		{"downloaded ÷ JSON", sumOf(ctx, downloadedBytes, c.Nodes...) / packed},
		{"local packs MiB", sumOf(ctx, "logd_packs_bytes", c.followers[0]) / (1 << 20)},
	}
}

// readEvicted reads the older half of a history, of which one cluster has evicted every pack.
func readEvicted(ctx context.Context, b *bench) {
	size := b.scaled(1 << 30)
	segmentBytes := b.scaled(64 << 20)
	evicted, evictedCost := b.history(ctx, size, segmentBytes, minSize)
	local, localCost := b.history(ctx, size, segmentBytes, 0)
	if sumOf(ctx, "logd_bucket_evicted_bytes", evicted.followers[0]) == 0 {
		check(errors.New("no pack was evicted: raise -scale"))
	}
	printTable(fmt.Sprintf("writing %g GiB", b.scale), once(withBucket, evictedCost), once(localOnly, localCost))
	compare := func(title string, read func(context.Context, *cluster, *harness.Node) figures) {
		of := func(name string, c *cluster, versus ...string) contender {
			return contender{name, versus, func(time.Duration) figures {
				n := c.followers[0]
				check(errors.Join(n.Stop(ctx), n.Start(), c.NodeReady(ctx, n))) // empties its caches
				return read(ctx, c, n)
			}}
		}
		printTable(title, b.interleave(ctx, []contender{of(withBucket, evicted, localOnly), of(localOnly, local)})...)
	}
	compare("one reader", b.readInOrder)
	compare("a cold record", b.readColdRecord)
}

// requestsOf returns how long f takes, and the requests that it makes n send.
func requestsOf(ctx context.Context, n *harness.Node, f func()) (time.Duration, float64) {
	before := sumOf(ctx, bucketRequests, n)
	took := timed(f)
	harness.Sleep(ctx, 10*storeLatency) // reading ahead counts too
	return took, sumOf(ctx, bucketRequests, n) - before
}

func (b *bench) readInOrder(ctx context.Context, c *cluster, n *harness.Node) figures {
	reader := b.client(ctx, c.mutualTLS(n))
	count := must(harness.NextOffset(ctx, harness.InTopic(reader.Conn(), "busy"))) / 2
	size := int64(0)
	took, requests := requestsOf(ctx, n, func() {
		check(reader.Topic("busy").ConsumeRange(ctx, 0, count, func(rec *logv1.Record) error {
			size += int64(len(rec.GetValue()))
			return nil
		}))
	})
	return figures{{"records/s", float64(count) / took.Seconds()}, {"MiB/s", mib(size) / took.Seconds()}, {"requests/GiB", requests / float64(size) * (1 << 30)}}
}

func (b *bench) readColdRecord(ctx context.Context, c *cluster, n *harness.Node) figures {
	conn := harness.InTopic(b.connect(ctx, c.mutualTLS(n)), fmt.Sprint("rare", rand.N(999)))
	req := &logv1.ConsumeRequest{Offset: rand.N(must(harness.NextOffset(ctx, conn)) / 2)}
	took, requests := requestsOf(ctx, n, func() { must(logv1.NewLogClient(conn).Consume(ctx, req)) })
	return figures{{"ms", ms(took)}, {"requests", requests}}
}

// replaceWithBucket measures from the start of an empty node to its vote. Both histories exceed local_size.
func replaceWithBucket(ctx context.Context, b *bench) {
	of := func(name string, size int, versus ...string) contender {
		c, _ := b.history(ctx, b.scaled(size), b.scaled(4<<20), b.scaled(8<<20))
		return contender{name, versus, func(time.Duration) figures {
			var n *harness.Node
			took := timed(func() { n = must(c.Join(ctx)) })
			b.cleanup(func() error { return c.Retire(ctx, n) })
			copied := sumOf(ctx, "logd_packs_fetched_bytes_total", n) + sumOf(ctx, downloadedBytes, n)
			return figures{{"until it votes s", took.Seconds()}, {"copied packs MiB", copied / (1 << 20)}, {"requests", sumOf(ctx, bucketRequests, n)}}
		}}
	}
	printTable("a new node", b.interleave(ctx, []contender{of("ten times the history", 640<<20, "history"), of("history", 64<<20)})...)
}
