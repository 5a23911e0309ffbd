package server_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/grpc/metadata"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/node/server"
	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/bucket"
	"github.com/logd-io/logd/internal/replica/store/bucket/buckettest"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// kafkaReadRig reads as a proxy does for alice.
type kafkaReadRig struct {
	*topicRig
	kafka    nodev1.KafkaClient
	forAlice context.Context
	orders   *client.Topic // as root
	readers  *server.Readers
}

func startKafkaReads(t *testing.T, configure func(*replica.Config)) *kafkaReadRig {
	t.Parallel()
	r := &kafkaReadRig{readers: new(server.Readers)}
	r.topicRig = startReplicaRig(t, onlyOrders, configure, func(c *server.Config) { c.Readers = r.readers })
	r.kafka = nodev1.NewKafkaClient(r.dial(tlsconf.RoleProxy, "p1"))
	r.forAlice = metadata.AppendToOutgoingContext(r.ctx, record.MetadataPrincipal, "alice")
	root := call(client.Dial(r.addr, r.ca.Source(t, tlsconf.RoleAdmin, "root").Client(tlsconf.ALPNgRPC, tlsconf.RoleStorage, "n1"))).ok(t)
	t.Cleanup(func() { root.Close() })
	r.orders = root.Topic("orders")
	return r
}

type fetchedPartitions = callResult[*nodev1.FetchPartitionsResponse]

func (r *kafkaReadRig) fetch(waitMs uint32, offset int64, topics ...string) fetchedPartitions {
	req := &nodev1.FetchPartitionsRequest{WaitMs: waitMs, MinBytes: 1, MaxBytes: 3 * mib, Capacity: 3 * mib, Version: 12}
	for i, name := range topics {
		req.Topics = append(req.Topics, []byte(name))
		req.Partitions = append(req.Partitions, &nodev1.FetchPartitionsRequest_Partition{Topic: uint32(i), Offset: offset, MaxBytes: 3 * mib})
	}
	return call(r.kafka.FetchPartitions(r.forAlice, req))
}

// during runs an event while the rig's first fetch waits at the end of orders.
func (r *kafkaReadRig) during(event func()) fetchedPartitions {
	r.fill("orders", "a")
	done := make(chan fetchedPartitions, 1)
	go func() { done <- r.fetch(30_000, 1, "orders") }()
	require.Eventually(r.t, r.readers.HasAny, testTimeout, time.Millisecond)
	event()
	return <-done
}

func (r *kafkaReadRig) list(timestamp int64, from *nodev1.OffsetSearch) callResult[*nodev1.ListOffsetsResponse] {
	return call(r.kafka.ListOffsets(r.forAlice, &nodev1.ListOffsetsRequest{
		Topics: [][]byte{[]byte("orders")}, Partitions: []*nodev1.ListOffsetsRequest_Partition{{Timestamp: timestamp, Search: from}},
	}))
}

// search returns an offset and its timestamp.
func (r *kafkaReadRig) search(timestamp int64) [2]int64 {
	var found *nodev1.OffsetSearch
	for found == nil || found.IsUnfinished {
		p := r.list(timestamp, found).ok(r.t).Partitions[0]
		require.Nil(r.t, p.Error)
		found = p.Search
	}
	return [2]int64{found.Offset, found.Timestamp}
}

func (r *kafkaReadRig) packAll() {
	purge := call(r.real.Erase(r.ctx, "", manifest.Erase{})).ok(r.t)
	require.Eventually(r.t, func() bool { return r.real.Topics().View().Purged >= purge }, testTimeout, 5*time.Millisecond)
}

func TestWhatEndsTheWaitOfAKafkaFetch(t *testing.T) {
	t.Parallel()
	t.Run("a lost permission", func(t *testing.T) {
		r := startKafkaReads(t, func(*replica.Config) {})
		got := r.during(func() {
			r.reload(basePolicy + "p, alice, other, consume\n")
			r.fill("orders", "secret")
		}).ok(t)
		require.EqualValues(t, kerr.TopicAuthorizationFailed.Code, got.Partitions[0].Error.GetCode())
		require.Empty(t, got.Records)
		require.EqualValues(t, kerr.TopicAuthorizationFailed.Code, r.list(-1, nil).ok(t).Partitions[0].Error.GetCode())
	})
	t.Run("a deletion", func(t *testing.T) {
		r := startKafkaReads(t, func(*replica.Config) {})
		got := r.during(func() { call(r.orders.Delete(r.ctx)).ok(t) }).ok(t)
		require.EqualValues(t, kerr.UnknownTopicOrPartition.Code, got.Partitions[0].Error.GetCode())
	})
	t.Run("a drain", func(t *testing.T) {
		r := startKafkaReads(t, func(*replica.Config) {})
		got := r.during(func() { require.NoError(t, r.srv.Drain(r.ctx)) })
		require.Equal(t, apierr.ReasonDraining, apierr.ReasonOf(got.err))
	})
}

// KF4: a leader may be deposed without knowing it.
func TestAnUnconfirmedLeaderCallsNothingMissingForKafka(t *testing.T) {
	r := startKafkaReads(t, func(*replica.Config) {})
	r.fill("orders", "a")
	r.confirmWith(func(context.Context) (record.Position, error) { return 0, context.DeadlineExceeded })
	require.Equal(t, apierr.ReasonBehind, apierr.ReasonOf(r.fetch(0, 2, "orders").err))
	require.Equal(t, apierr.ReasonBehind, apierr.ReasonOf(r.fetch(0, 0, "orders-new").err))
	require.Equal(t, apierr.ReasonNotLeader, apierr.ReasonOf(r.list(-1, nil).err))
	require.NotEmpty(t, r.fetch(0, 0, "orders").ok(t).Records)
}

func TestKafkaReadsOfEvictedRecords(t *testing.T) {
	store := buckettest.New("s3://b/logd")
	r := startKafkaReads(t, func(c *replica.Config) {
		c.Bucket = bucket.Config{Store: store, LocalBytes: 1, PointInterval: time.Second, DeleteDelay: time.Hour}
	})
	call(r.orders.Produce(r.ctx, &logv1.Record{Timestamp: 5e6})).ok(t)
	topics := r.real.Topics()
	require.Eventually(t, func() bool {
		v := topics.View()
		return v.Packed == 1 && !slices.ContainsFunc(v.Runs[0].Packs, topics.Packs.Has)
	}, testTimeout, 10*time.Millisecond)

	store.SetFault(func(context.Context, string, string, func() error) error { return errors.New("access denied") })
	var refusal *nodev1.KafkaError
	for refusal == nil {
		refusal = r.fetch(10, 0, "orders").ok(t).Partitions[0].Error
	}
	require.EqualValues(t, kerr.NotLeaderForPartition.Code, refusal.Code)
	require.Contains(t, refusal.Message, "access denied")
	require.Equal(t, [2]int64{-1, -1}, r.search(6), "the index is enough")

	back := make(chan struct{})
	store.SetFault(func(ctx context.Context, _, _ string, effect func() error) error {
		return errors.Join(wait.For(ctx, back), effect())
	})
	for refusal != nil { // the node remembers a failure
		refusal = r.fetch(50, 0, "orders").ok(t).Partitions[0].Error
	}
	r.fill("orders-local", "a")
	got := r.fetch(30_000, 0, "orders", "orders-local").ok(t).Partitions
	require.EqualValues(t, 1, got[0].Next)
	require.Zero(t, got[0].Size)
	require.Positive(t, got[1].Size, "the bucket delays no other partition")
	require.True(t, r.list(5, nil).ok(t).Partitions[0].Search.IsUnfinished)

	time.AfterFunc(20*time.Millisecond, func() { close(back) })
	require.NotEmpty(t, r.fetch(30_000, 0, "orders").ok(t).Records)
	require.Equal(t, [2]int64{0, 5}, r.search(5))
}

// visible returns the offset and the timestamp of each record that a fetch shows.
func (r *kafkaReadRig) visible() (all [][2]int64) {
	for offset, end := r.search(-2)[0], r.search(-1)[0]; offset < end; {
		fetched := &kmsg.FetchResponseTopicPartition{RecordBatches: r.fetch(0, offset, "orders").ok(r.t).Records}
		got, next := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{Offset: offset}, fetched, kgo.DefaultDecompressor(), nil)
		require.Greater(r.t, next, offset)
		offset = next
		for _, rec := range got.Records {
			all = append(all, [2]int64{rec.Offset, rec.Timestamp.UnixMilli()})
		}
	}
	return all
}

// requireSearchesAgree compares searches with a scan of all records.
func (r *kafkaReadRig) requireSearchesAgree(random *rand.Rand) {
	r.t.Helper()
	var all [][2]int64
	var got map[int64][2]int64
	var highest int64
	for got == nil || !slices.Equal(all, r.visible()) { // compaction may run at any time
		all = r.visible()
		highest = slices.MaxFunc(all, func(a, b [2]int64) int { return int(a[1] - b[1]) })[1]
		got = map[int64][2]int64{highest: r.search(-3)}
		for _, at := range []int64{0, highest - 1, highest + 1, math.MaxInt64} {
			got[at] = r.search(at)
		}
		for range 15 {
			if at := all[random.IntN(len(all))][1] + random.Int64N(2); at != highest {
				got[at] = r.search(at)
			}
		}
	}
	for at, found := range got {
		want := [2]int64{-1, -1}
		if i := slices.IndexFunc(all, func(rec [2]int64) bool { return rec[1] >= at }); i >= 0 {
			want = all[i]
		}
		require.Equal(r.t, want, found, "timestamp %d, the highest is %d", at, highest)
	}
}

func TestKafkaSearchesAgreeWithAScan(t *testing.T) {
	t.Parallel()
	for name, keys := range map[string]*logv1.KeyMode{"plain": nil, "compacted": new(client.KeysNewest)} {
		t.Run(name, func(t *testing.T) {
			r := startKafkaReads(t, func(*replica.Config) {})
			call(r.orders.CreateWith(r.ctx, client.TopicSettings{Keys: keys})).ok(t)
			random := rand.New(rand.NewPCG(1, 2))
			write := func(from time.Time) {
				for i := range 20 {
					part := r.orders.Part()
					for range 10 {
						at := from.Add(time.Duration(i+random.IntN(4)) * time.Second)
						part.Records = append(part.Records, &logv1.Record{Key: fmt.Append(nil, random.IntN(900)), Value: make([]byte, 3000), Timestamp: at.UnixNano()})
					}
					call(r.root.ProduceBatch(r.ctx, &logv1.ProduceBatchRequest{Parts: []*logv1.TopicRecords{part}})).ok(t)
				}
			}
			skippable := func(from record.Offset) record.Offset {
				topics := r.real.Topics()
				return call(topics.Records.SkipOlder(call(topics.Find("orders")).ok(t), from, math.MaxInt64)).ok(t)
			}
			write(time.Now().Add(time.Hour)) // later than their append times
			r.packAll()
			write(time.Unix(1000, 0))
			write(time.Unix(1000, 0))
			r.requireSearchesAgree(random)
			r.packAll()
			require.EqualValues(t, 600, skippable(200))
			write(time.Unix(990, 0))
			r.requireSearchesAgree(random)
			call(r.orders.Trim(r.ctx, 255)).ok(t)
			r.requireSearchesAgree(random)
			call(r.orders.Erase(r.ctx, uint64(r.search(-3)[0]), 799)).ok(t)
			r.requireSearchesAgree(random)
			if keys != nil {
				call(r.orders.Compact(r.ctx)).ok(t)
			}
			r.packAll()
			r.requireSearchesAgree(random)
			require.Equal(t, keys != nil, len(r.visible()) < 800-255-2)
		})
	}
}

func TestAFetchWithoutMarkersReadsAGapOnce(t *testing.T) {
	r := startKafkaReads(t, func(*replica.Config) {})
	var offsets []uint64
	for offset := range uint64(20) { // more than one call reads
		r.fill("orders", large)
		offsets = append(offsets, offset)
	}
	call(r.orders.Erase(r.ctx, offsets...)).ok(t)
	r.fill("orders-other", "a")
	fetch := func() *nodev1.FetchPartitionsResponse {
		return call(r.kafka.FetchPartitions(r.forAlice, &nodev1.FetchPartitionsRequest{
			MinBytes: 1, MaxBytes: mib, Capacity: mib, Version: 10, Topics: [][]byte{[]byte("orders"), []byte("orders-other")},
			Partitions: []*nodev1.FetchPartitionsRequest_Partition{{MaxBytes: mib}, {Topic: 1, MaxBytes: mib}},
		})).ok(t)
	}
	for range offsets { // each call passes at least one
		if got := fetch(); got.NextFirst != nil {
			require.EqualValues(t, 1, got.GetNextFirst())
		}
	}
	require.Positive(t, fetch().Partitions[1].Size)
	r.fill("orders", "after the gap")
	require.Contains(t, string(fetch().Records), "after the gap")
}

// A response that ends within a stored batch makes the next fetch read and decompress that batch again.
func TestBulkFetchesAreFullAndCutNoBatch(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		batchRecords int
		compression  logv1.Compression
	}{
		"small batches":    {300, client.NoCompression},
		"large batches":    {2300, client.NoCompression},
		"small compressed": {300, client.Zstd},
		"large compressed": {2300, client.Zstd},
	} {
		t.Run(name, func(t *testing.T) {
			r := startKafkaReads(t, func(*replica.Config) {})
			call(r.orders.CreateWith(r.ctx, client.TopicSettings{Compression: &tc.compression})).ok(t)
			part := r.orders.Part()
			for i := range tc.batchRecords {
				part.Records = append(part.Records, &logv1.Record{Value: fmt.Appendf(nil, "%100d", i)})
			}
			var total int64
			for ; total < 35_000; total += int64(tc.batchRecords) {
				call(r.root.ProduceBatch(r.ctx, &logv1.ProduceBatchRequest{Parts: []*logv1.TopicRecords{part}})).ok(t)
			}
			requireWholeBatches := func() {
				for offset := int64(0); offset < total; {
					got := call(r.kafka.FetchPartitions(r.forAlice, &nodev1.FetchPartitionsRequest{
						MinBytes: 1, MaxBytes: 3 * mib, Capacity: 3 * mib, Version: 12, Topics: [][]byte{[]byte("orders")},
						Partitions: []*nodev1.FetchPartitionsRequest_Partition{{Offset: offset, MaxBytes: mib}},
					})).ok(t)
					require.NotEmpty(t, got.Records)
					require.LessOrEqual(t, len(got.Records), mib)
					offset = int64(got.Partitions[0].AfterRecords)
					require.Zero(t, offset%int64(tc.batchRecords))
					if offset < total {
						require.Greater(t, len(got.Records), mib*3/4)
					}
				}
			}
			requireWholeBatches()
			r.packAll()
			requireWholeBatches()
		})
	}
}
