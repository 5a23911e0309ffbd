package client_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// keyWorld is one node with its proxy.
type keyWorld struct {
	testing.TB
	proxied *client.Client
	plain   *client.Client // reaches the node, and reads by key only with Keys.Get and Keys.Read
	streams *int           // that proxied has opened
}

func startKeyWorld(t testing.TB) keyWorld {
	cluster := clustertest.Start(t, func(o *devcluster.Options) { o.Nodes, o.Heartbeat, o.Logger = 1, 0, nil })
	w, node := keyWorld{TB: t, streams: new(int)}, cluster.Nodes()[0]
	certificate, err := tlsconf.Load(cluster.Files(tlsconf.RoleClient))
	require.NoError(t, err)
	w.proxied, err = client.Dial(cluster.Proxy(), nil, grpc.WithStreamInterceptor(
		func(ctx context.Context, d *grpc.StreamDesc, c *grpc.ClientConn, method string, open grpc.Streamer, o ...grpc.CallOption) (grpc.ClientStream, error) {
			*w.streams++
			return open(ctx, d, c, method, o...)
		}))
	require.NoError(t, err)
	w.plain, err = client.Dial(node.Addr(), certificate.Client(tlsconf.ALPNgRPC, tlsconf.RoleStorage, node.Name), grpc.WithUnaryInterceptor(
		func(ctx context.Context, method string, req, res any, c *grpc.ClientConn, invoke grpc.UnaryInvoker, o ...grpc.CallOption) error {
			if r, isRange := req.(*logv1.ReadKeyRangeRequest); isRange {
				if r.GetStrict() { // a scan, which then uses streams
					return apierr.KeysDisabled{}
				}
				method = logv1.Keys_Read_FullMethodName
				req = &logv1.ReadKeyRequest{
					Topic: r.Topic, TopicId: r.TopicId, Key: r.Key, Offset: r.Offset, Limit: r.Limit, WithDeleted: r.WithDeleted, WithTimes: r.WithTimes,
				}
			}
			return invoke(ctx, method, req, res, c, o...)
		}))
	require.NoError(t, err)
	t.Cleanup(func() {
		w.proxied.Close()
		w.plain.Close()
	})
	return w
}

func (w keyWorld) ok(_ any, err error) {
	w.Helper()
	require.NoError(w, err)
}

func (w keyWorld) indexed(name string) *client.Topic {
	w.ok(w.proxied.Topic(name).Ensure(w.Context(), client.TopicSettings{Keys: new(client.KeysHistory)}))
	return w.proxied.Topic(name)
}

func (w keyWorld) compact(topic *client.Topic) {
	compaction, err := topic.Compact(w.Context())
	require.NoError(w, err)
	require.NoError(w, w.proxied.WaitErased(w.Context(), compaction.ID))
}

func (w keyWorld) history(k client.Key, o client.HistoryOptions) (records []*logv1.Record) {
	for r, err := range k.HistoryWith(w.Context(), o) {
		require.NoError(w, err)
		records = append(records, r)
	}
	return records
}

func sameRecords(a, b []*logv1.Record) bool {
	return slices.EqualFunc(a, b, func(a, b *logv1.Record) bool { return proto.Equal(a, b) })
}

func TestReadsByKey(t *testing.T) {
	t.Parallel()
	w := startKeyWorld(t)
	for name, test := range map[string]func(keyWorld){
		"the index agrees with scans": testTheIndexAgreesWithScans,
		"a snapshot is one moment":    testASnapshotIsOneMoment,
		"large reads come in pages":   testLargeReadsComeInPages,
	} {
		t.Run(name, func(t *testing.T) {
			w.TB = t
			test(w)
		})
	}
}

var someKeys = []string{"a", "b", "\x00\xff", "ab", "absent"}

func testTheIndexAgreesWithScans(w keyWorld) {
	ctx, random, topic := w.Context(), rand.New(rand.NewPCG(6, 5)), w.proxied.Topic("mixed")
	w.ok(topic.Ensure(ctx, client.TopicSettings{}))
	write := func(mayDelete bool) {
		var parts []*logv1.KeyRecords
		for range 40 {
			key := topic.Key(someKeys[random.IntN(4)])
			r := &logv1.Record{Value: fmt.Append(nil, random.IntN(30)), Timestamp: 1 + random.Int64N(9), Headers: []*logv1.Header{{Key: fmt.Sprint("h", random.IntN(2))}}}
			if mayDelete && random.IntN(15) == 0 {
				parts = append(parts, key.DeletePart())
			} else {
				parts = append(parts, key.Part(slices.Repeat([]*logv1.Record{r}, 1+random.IntN(3))...))
			}
		}
		w.ok(w.proxied.AppendKeys(ctx, "", parts...))
	}
	erase := func(offsets ...uint64) {
		erasure, err := topic.Erase(ctx, offsets...)
		require.NoError(w, err)
		require.NoError(w, w.proxied.WaitErased(ctx, erasure.ID))
	}
	write(false)
	erase(3, 20)
	w.compareReads(random, false)
	w.indexed("mixed")
	w.compareReads(random, false) // the index may still be missing
	w.compact(topic)
	write(true)
	w.compareReads(random, true)
	w.ok(topic.Trim(ctx, 30))
	w.compareReads(random, true)
	erase(100, 130, 135)
	w.compact(topic)
	write(false)
	w.compareReads(random, true)
	w.ok(topic.Ensure(ctx, client.TopicSettings{Keys: new(client.KeysNewest)}))
	w.compact(topic)
	write(true)
	w.compareReads(random, true)
}

// compareReads compares random reads of the topic "mixed" with what plainer methods give.
func (w keyWorld) compareReads(random *rand.Rand, isIndexed bool) {
	ctx, topic, plain := w.Context(), w.proxied.Topic("mixed").WithTimes(), w.plain.Topic("mixed").WithTimes()
	scan := func(t *client.Topic, r client.Range) (records []*logv1.Record, _ apierr.Reason) {
		err := t.Scan(ctx, r, func(r *logv1.Record) error { records = append(records, r); return nil })
		if apierr.ReasonOf(err) != apierr.ReasonOutOfRange {
			require.NoError(w, err)
		}
		return records, apierr.ReasonOf(err)
	}
	offsets, err := topic.Offsets(ctx)
	require.NoError(w, err)
	streams, found := *w.streams, 0
	for range 60 {
		from := random.Uint64N(2) * random.Uint64N(offsets.Next)
		until := from + random.Uint64N(2*offsets.Next)
		r := []client.Range{{}, {}, {Text: "1"}, {Header: "h0"}, {TimeFrom: time.Unix(0, 5)}}[random.IntN(5)]
		r.Key, r.NewestFirst, r.Limit = someKeys[random.IntN(5)], random.IntN(2) == 0, random.Uint64N(2)*random.Uint64N(9)
		r.From, r.Until = client.AtOffset(from), client.AtOffset(until)
		want, wantReason := scan(plain, r)
		got, reason := scan(topic, r)
		require.Equal(w, wantReason, reason, "%+v", r)
		require.True(w, sameRecords(want, got), "%+v gives %v, want %v", r, got, want)
		found += len(got)

		o := client.HistoryOptions{From: from, WithDeleted: random.IntN(2) == 0}
		want = slices.DeleteFunc(w.history(plain.Key(r.Key), o), func(r *logv1.Record) bool { return r.Offset >= until })
		if r.NewestFirst {
			slices.Reverse(want)
		}
		o.Until, o.NewestFirst, o.PageSize = r.Until, r.NewestFirst, random.Uint32N(8)
		got = w.history(topic.Key(r.Key), o)
		require.True(w, sameRecords(want, got), "%+v gives %v, want %v", o, got, want)
	}
	require.NotZero(w, found)
	if !isIndexed {
		return
	}
	require.Equal(w, streams, *w.streams, "no scan has read other keys")
	newest, err := topic.Keys(someKeys...).Get(ctx)
	require.NoError(w, err)
	for i, key := range someKeys {
		want, _ := plain.Key(key).Get(ctx)
		require.True(w, proto.Equal(want, newest[i]), key)
	}
}

func testASnapshotIsOneMoment(w keyWorld) {
	topic, written := w.indexed("moments"), make(chan error, 1)
	// The absent keys give a write time to come between the other two.
	keys := topic.Keys(slices.Concat([]string{"a"}, slices.Repeat([]string{"absent"}, 998), []string{"b"})...)
	go func() {
		var err error
		for i := 0; i < 200 && err == nil; i++ {
			r := &logv1.Record{Value: fmt.Append(nil, i)}
			_, err = w.proxied.AppendKeys(w.Context(), "", topic.Key("a").Part(r), topic.Key("b").Part(r))
		}
		written <- err
	}()
	for len(written) == 0 {
		records, more, err := keys.Snapshot(w.Context())
		require.NoError(w, err)
		require.False(w, more)
		require.Equal(w, records[0].GetValue(), records[999].GetValue())
	}
	require.NoError(w, <-written)
}

func testLargeReadsComeInPages(w keyWorld) {
	ctx, topic, large := w.Context(), w.proxied.Topic("large"), &logv1.Record{Value: make([]byte, 400_000)}
	w.ok(topic.Ensure(ctx, client.TopicSettings{}))
	for _, key := range "aaaaabcd" {
		w.ok(topic.Key(string(key)).Append(ctx, "", large))
	}
	offsetsOf := func(records []*logv1.Record) (offsets []uint64) {
		for _, r := range records {
			offsets = append(offsets, r.GetOffset())
		}
		return offsets
	}
	_, err := topic.Keys("a").Get(ctx)
	require.Equal(w, apierr.ReasonKeysDisabled, apierr.ReasonOf(err))
	for range 2 {
		require.Equal(w, []uint64{4, 3, 2, 1, 0}, offsetsOf(w.history(topic.Key("a"), client.HistoryOptions{NewestFirst: true})))
		w.indexed("large")
	}
	keys := topic.Keys(append([]string{"d", "absent", "d", "b", "c", "a"}, slices.Repeat([]string{"absent"}, 1500)...)...)
	records, more, err := keys.Snapshot(ctx)
	require.NoError(w, err)
	require.True(w, more)
	require.Equal(w, []uint64{7, 0, 7, 5}, offsetsOf(records))
	records, err = keys.Linearizable().Get(ctx)
	require.NoError(w, err)
	require.Equal(w, append([]uint64{7, 0, 7, 5, 6, 4}, make([]uint64, 1500)...), offsetsOf(records))
}

// BenchmarkLookup compares a lookup of 100 random keys with a read of one, among 20,000 keys with values of 100 bytes.
func BenchmarkLookup(b *testing.B) {
	const count = 20_000
	w := startKeyWorld(b)
	topic := w.indexed("t")
	var records []*logv1.Record
	for i := range count {
		records = append(records, &logv1.Record{Key: fmt.Append(nil, i), Value: fmt.Appendf(nil, "%0100d", rand.Int())})
	}
	for batch := range slices.Chunk(records, 10) {
		w.ok(w.proxied.AppendKeys(b.Context(), "", topic.Key("").Part(batch...)))
	}
	for _, place := range []string{"log", "packs"} {
		b.Run(place, func(b *testing.B) {
			var singles, lookups time.Duration
			keys := make([]string, 100)
			for b.Loop() {
				for i := range keys {
					keys[i] = fmt.Sprint(rand.IntN(count))
				}
				began := time.Now()
				_, err := topic.Keys(keys...).Get(b.Context())
				require.NoError(b, err)
				lookups += time.Since(began)
				began = time.Now()
				for range 10 {
					_, err := topic.Key(fmt.Sprint(rand.IntN(count))).Get(b.Context())
					require.NoError(b, err)
				}
				singles += time.Since(began)
			}
			b.ReportMetric(float64(lookups.Microseconds())/float64(b.N), "µs/lookup")
			b.ReportMetric(10*lookups.Seconds()/singles.Seconds(), "reads/lookup")
		})
		w.compact(topic)
	}
}
