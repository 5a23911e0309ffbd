package kafka_test

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/devcluster"
)

// plainStream is a ConsumeStream as a generated gRPC client has it.
type plainStream struct {
	grpc.ServerStreamingClient[logv1.ConsumeResponse]
	t      *testing.T
	last   *logv1.ConsumeResponse
	cancel context.CancelFunc
}

func openPlainStream(t *testing.T, via *client.Client, req *logv1.TopicConsumeRequest) *plainStream {
	ctx, cancel := context.WithCancel(testutil.Context(t, testTimeout))
	stream, err := logv1.NewTopicsClient(via.Conn()).ConsumeStream(ctx, req, grpc.MaxCallRecvMsgSize(2*record.MaxLargeBytes))
	require.NoError(t, err)
	return &plainStream{ServerStreamingClient: stream, t: t, cancel: cancel}
}

// take returns the next n records, or those up to the end of the range, as "partition:offset".
func (s *plainStream) take(n int) (places []string) {
	s.t.Helper()
	for len(places) < n && !s.last.GetIsEnd() {
		var err error
		s.last, err = s.Recv()
		require.NoError(s.t, err)
		for _, r := range append(s.last.GetRecords(), s.last.GetRecord()) {
			if r != nil {
				places = append(places, fmt.Sprint(s.last.GetPartition(), ":", r.GetOffset()))
			}
		}
	}
	return places
}

// refusal returns the error that ends the stream, and requires that no record precedes it.
func (s *plainStream) refusal() error {
	for {
		resp, err := s.Recv()
		if err != nil {
			return err
		}
		require.Nil(s.t, resp.GetRecord())
	}
}

// appendTo writes one batch to a partition, and returns the places of its records.
func (c *cluster) appendTo(topic string, partition, count, size int) (places []string) {
	c.t.Helper()
	part := &logv1.TopicRecords{Topic: record.PartitionName(topic, partition)}
	for range count {
		part.Records = append(part.Records, &logv1.Record{Value: noise(size)})
	}
	resp, err := logv1.NewTopicsClient(c.log.Conn()).ProduceBatch(c.t.Context(), &logv1.ProduceBatchRequest{Parts: []*logv1.TopicRecords{part}})
	require.NoError(c.t, err)
	for i := range uint64(count) {
		places = append(places, fmt.Sprint(partition, ":", resp.GetOffsets()[0]+i))
	}
	return places
}

// The streams are far behind when the topic grows, and partition 0 gets records after those of the new partitions.
func TestANaiveStreamGoesOnWhenItsTopicGrows(t *testing.T) {
	t.Parallel()
	c := start(t, oneNode)
	c.createTopic("orders", 1)
	node := c.dialLeader("admin")
	var want []string
	for range 12 {
		want = append(want, c.appendTo("orders", 0, 50, 10_000)...)
	}
	var streams []*plainStream
	for _, via := range []*client.Client{c.log, node} {
		for _, withBatches := range []bool{false, true} {
			streams = append(streams, openPlainStream(t, via, &logv1.TopicConsumeRequest{Topic: "orders", WithBatches: withBatches}))
		}
	}
	waiting := openPlainStream(t, c.log, &logv1.TopicConsumeRequest{Topic: "orders"})
	require.Equal(t, want, waiting.take(len(want)))
	require.Nil(t, waiting.last.Partition)
	released := openPlainStream(t, c.log, &logv1.TopicConsumeRequest{Topic: "orders", WithHoles: true})
	released.take(len(want))
	before := len(want)

	c.setPartitionCount("orders", 3)
	for _, partition := range []int{2, 0, 1, 0} {
		want = append(want, c.appendTo("orders", partition, 2, 10)...)
	}
	require.Equal(t, want[before:], waiting.take(8))
	require.Equal(t, apierr.ReasonPartitioned, apierr.ReasonOf(released.refusal()))

	sidecar := c.addProxy(func(p *config.Proxy) { p.Listener.Topic = "orders" })
	conn, err := client.Dial(sidecar.Addr(), nil)
	require.NoError(t, err)
	defer conn.Close()
	log, err := logv1.NewLogClient(conn.Conn()).ConsumeStream(testutil.Context(t, testTimeout), &logv1.ConsumeRequest{})
	require.NoError(t, err)
	streams = append(streams, &plainStream{ServerStreamingClient: log, t: t}, openPlainStream(t, node, &logv1.TopicConsumeRequest{Topic: "orders"}))
	for i, s := range streams {
		require.Equal(t, want, s.take(len(want)), "stream %d", i)
		require.NotEmpty(t, s.last.GetBookmark())
	}
	_, err = c.log.Topic("orders").Delete(t.Context())
	require.NoError(t, err)
	for _, s := range streams {
		require.Equal(t, apierr.ReasonTopicNotFound, apierr.ReasonOf(s.refusal()))
	}
}

func TestAStreamReadsARangeOfAllPartitions(t *testing.T) {
	t.Parallel()
	c := start(t, oneNode)
	c.createTopic("orders", 3)
	for _, partition := range []int{1, 0, 2, 0} {
		c.appendTo("orders", partition, 2, 10)
	}
	const all = "1:0 1:1 0:0 0:1 2:0 2:1 0:2 0:3"
	point := func(last uint64) *logv1.TopicPoint { return &logv1.TopicPoint{Last: &last} }
	timed := openPlainStream(t, c.log, &logv1.TopicConsumeRequest{Topic: "orders", WithTimes: true})
	timed.take(5)
	third := &logv1.TopicPoint{Time: &timed.last.Record.AppendTime}
	vias := []*client.Client{c.log, c.dialLeader("admin")}
	for _, via := range vias {
		for want, ends := range map[string][2]*logv1.TopicPoint{
			all:                   {nil, point(0)},
			"1:1 2:1 0:3":         {point(1), point(0)},
			"1:0 0:0 0:1 2:0 0:2": {nil, point(1)},
			"2:0 2:1 0:2 0:3":     {third, point(0)},
			"1:0 1:1 0:0 0:1":     {nil, third},
			"":                    {point(0), {Time: new(time.Now().Add(time.Hour).UnixNano())}},
		} {
			for _, isNewestFirst := range []bool{false, true} {
				want := strings.Fields(want)
				if isNewestFirst {
					slices.Reverse(want)
				}
				span := &logv1.TopicRange{From: ends[0], Until: ends[1], NewestFirst: isNewestFirst}
				whole := openPlainStream(t, via, &logv1.TopicConsumeRequest{Topic: "orders", AllPartitions: span, WithBatches: true})
				require.Equal(t, fmt.Sprint(want), fmt.Sprint(whole.take(99)), "%v", span)
				require.Equal(t, io.EOF, whole.refusal())

				var got []string
				for isEnd := false; !isEnd; {
					page := openPlainStream(t, via, &logv1.TopicConsumeRequest{Topic: "orders", AllPartitions: span})
					got = append(got, page.take(3)...)
					page.cancel()
					span.Bookmark = page.last.GetBookmark()
					isEnd = page.last.GetIsEnd()
				}
				require.Equal(t, fmt.Sprint(want), fmt.Sprint(got), "in pages: %v", span)
			}
		}
	}

	tail := openPlainStream(t, c.log, &logv1.TopicConsumeRequest{Topic: "orders", AllPartitions: &logv1.TopicRange{From: point(0)}})
	first, err := tail.Recv()
	require.NoError(t, err)
	require.EqualValues(t, 3, first.GetPartitions())
	require.Equal(t, c.appendTo("orders", 1, 2, 10), tail.take(2))
	_, err = c.log.Topic("orders:1").Trim(t.Context(), 3)
	require.NoError(t, err)
	resumed := &logv1.TopicRange{Bookmark: first.GetBookmark()}
	for _, via := range vias {
		for reason, requests := range map[apierr.Reason][]*logv1.TopicConsumeRequest{
			apierr.ReasonOutOfRange: {
				{Topic: "orders", AllPartitions: resumed},
				{Topic: "orders", Offset: 2, AllPartitions: &logv1.TopicRange{}},
				{Topic: "orders", Offset: 99, AllPartitions: &logv1.TopicRange{}},
			},
			apierr.ReasonTopicNotFound: {
				{Topic: "missing", AllPartitions: &logv1.TopicRange{}},
				{Topic: "orders", TopicId: first.GetTopicId() + 99, AllPartitions: &logv1.TopicRange{}},
			},
			apierr.ReasonInvalid: {
				{Topic: "other", AllPartitions: resumed},
				{Topic: "orders", AllPartitions: &logv1.TopicRange{Bookmark: "x"}},
				{Topic: "orders:1", AllPartitions: &logv1.TopicRange{}},
				{Topic: "orders", Offset: 1, AllPartitions: &logv1.TopicRange{NewestFirst: true}},
			},
			apierr.ReasonPartitioned: {{Topic: "orders", Offset: 1}, {Topic: "orders", CleanOffset: new(uint64)}},
		} {
			for _, req := range requests {
				err := openPlainStream(t, via, req).refusal()
				require.Equal(t, reason, apierr.ReasonOf(err), "%v: %v", req, err)
			}
		}
	}
}

// Both followers fail in turn, while the clients have read only a part. One record is above 1 MiB.
func TestAProxyResumesAStreamOfAllPartitions(t *testing.T) {
	t.Parallel()
	c := start(t)
	c.createTopic("orders", 3, allowsLargest)
	var want []string
	for i := range 30 {
		want = append(want, c.appendTo("orders", i%3, 100, 2000)...)
		if i == 20 {
			require.NoError(t, produceBatch(dial(t, c.broker), "orders", sizedBatch(3<<20)))
			want = append(want, "0:700")
		}
	}
	newestFirst := slices.Clone(want)
	slices.Reverse(newestFirst)
	streams := []*plainStream{
		openPlainStream(t, c.log, &logv1.TopicConsumeRequest{Topic: "orders"}),
		openPlainStream(t, c.log, &logv1.TopicConsumeRequest{Topic: "orders", WithBatches: true, AllPartitions: &logv1.TopicRange{}}),
		openPlainStream(t, c.log, &logv1.TopicConsumeRequest{Topic: "orders", AllPartitions: &logv1.TopicRange{NewestFirst: true}}),
	}
	got := make([][]string, len(streams))
	readOn := func(to int) {
		for i, s := range streams {
			got[i] = append(got[i], s.take(to-len(got[i]))...)
		}
	}
	readOn(10)
	followers := slices.DeleteFunc(slices.Clone(c.Nodes()), func(n *devcluster.Node) bool { return n == c.Leader() })
	require.NoError(t, followers[0].Kill())
	readOn(500)
	require.NoError(t, followers[0].Revive())
	require.Eventually(t, func() bool { return followers[0].Agent().View().Ready }, testTimeout, 5*time.Millisecond)
	require.NoError(t, followers[1].Kill())
	readOn(len(want))
	require.Equal(t, [][]string{want, want, newestFirst}, got)
	later := slices.Concat(c.appendTo("orders", 2, 2, 10), c.appendTo("orders", 0, 2, 10))
	require.Equal(t, later, streams[0].take(4))
	require.Equal(t, later, streams[1].take(4))
}

// One batch has both doubtful values and sound ones. A stream must deliver every sound one that precedes its refusal.
func TestAStreamStopsOnlyAtAValueThatMayBeDeleted(t *testing.T) {
	t.Parallel()
	c := start(t, oneNode)
	c.createTopic("stock", 2, "cleanup.policy=compact,delete")
	write := func(topic string, isDeletion bool, keys ...string) {
		part := &logv1.TopicRecords{Topic: topic}
		for _, key := range keys {
			part.Records = append(part.Records, &logv1.Record{Key: []byte(key), NullValue: isDeletion})
		}
		_, err := logv1.NewTopicsClient(c.log.Conn()).ProduceBatch(t.Context(), &logv1.ProduceBatchRequest{Parts: []*logv1.TopicRecords{part}})
		require.NoError(t, err)
	}
	write("stock:0", false, "milk", "rice", "tea", "salt", "milk")
	write("stock:1", true, "tea")
	write("stock:1", false, "oil")
	_, err := c.log.Topic("stock").Set(t.Context(), client.TopicSettings{Keys: new(client.KeysHistory)})
	require.NoError(t, err)
	_, err = c.log.Topic("stock").Queue("q").Ensure(t.Context(), &logv1.QueueSettings{Unique: new(true)}) // with it, the leader appends no tombstone again
	require.NoError(t, err)
	_, err = c.log.Topic("stock:1").Trim(t.Context(), 1)
	require.NoError(t, err)

	for _, via := range []*client.Client{c.log, c.dialLeader("admin")} {
		for _, withBatches := range []bool{false, true} {
			open := func(span *logv1.TopicRange) *plainStream {
				return openPlainStream(t, via, &logv1.TopicConsumeRequest{Topic: "stock", AllPartitions: span, WithBatches: withBatches})
			}
			oldest := open(&logv1.TopicRange{})
			require.Equal(t, []string{"0:0", "0:1"}, oldest.take(2))
			require.ErrorContains(t, oldest.refusal(), `key "tea", at offset 2 `)

			newest := open(&logv1.TopicRange{NewestFirst: true})
			require.Equal(t, []string{"1:1", "0:4", "0:3"}, newest.take(3))
			resumed := open(&logv1.TopicRange{NewestFirst: true, Bookmark: newest.last.GetBookmark()})
			require.ErrorContains(t, newest.refusal(), `key "tea", at offset 2 `)
			require.ErrorContains(t, resumed.refusal(), `key "tea", at offset 2 `)
		}
	}
}
