package server_test

import (
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

func TestAProxyGetsNoMoreThanItHasMemoryFor(t *testing.T) {
	const size, count = 40 << 10, 6
	r := startTopics(t, onlyOrders)
	require.NoError(t, r.real.CreateTopic(r.ctx, "orders", record.TopicConfig{Partitions: 2}, 0))
	for i := range count {
		r.fill(record.PartitionName("orders", i%2), strings.Repeat("v", size))
	}
	whole := call(proto.Marshal(&logv1.TopicConsumeRequest{AllPartitions: &logv1.TopicRange{Until: &logv1.TopicPoint{Last: new(uint64)}}})).ok(t)
	req := &nodev1.FetchRequest{Topic: "orders", WithHoles: true, WholeRequest: whole}
	// fetch reads a stream to its end, and moves req past its records.
	fetch := func() (records int) {
		stream := call(r.proxy().FetchTopicStream(r.ctx, req)).ok(t)
		for {
			resp, err := stream.Recv()
			if errors.Is(err, io.EOF) {
				return records
			}
			require.NoError(t, err)
			records += len(resp.GetResponses()) / size
			if resp.GetBookmark() != "" {
				req.Bookmark = resp.GetBookmark()
			}
		}
	}

	req.UnreservedBytes = 15 << 10
	require.Zero(t, fetch())
	req.UnreservedBytes = 0
	req.TurnBytes = size + size/2
	require.Equal(t, 2, fetch())
	req.TurnBytes = 1
	require.Equal(t, 1, fetch(), "each turn makes progress")
	req.TurnBytes = 0
	require.Equal(t, 3, fetch())
}

func TestAPlainStreamResumesAfterAGrowth(t *testing.T) {
	r := startTopics(t, onlyOrders)
	r.fill("orders", "a", "b")
	r.setOrderPartitions(2)
	r.fill("orders:1", "c")
	r.fill("orders:0", "d")
	open := func(offset uint64, all *logv1.TopicRange) logv1.Topics_ConsumeStreamClient {
		return call(r.alice.ConsumeStream(r.ctx, &logv1.TopicConsumeRequest{Topic: "orders", Offset: offset, AllPartitions: all})).ok(t)
	}
	firstValue := func(stream logv1.Topics_ConsumeStreamClient) string {
		require.Nil(t, call(stream.Recv()).ok(t).GetRecord())
		return string(call(stream.Recv()).ok(t).GetRecord().GetValue())
	}

	plain := open(0, nil)
	for _, next := range []string{"b", "c", "d"} {
		require.Equal(t, next, firstValue(open(0, &logv1.TopicRange{Bookmark: call(plain.Recv()).ok(t).GetBookmark()})))
	}
	require.ErrorContains(t, call(open(2, nil).Recv()).err, "send all_partitions with the bookmark")
	require.Equal(t, "c", firstValue(open(2, &logv1.TopicRange{})))
	require.IsType(t, apierr.Partitioned{}, call(open(3, &logv1.TopicRange{}).Recv()).refusal(t), "c precedes d")
}
