package server_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/node/server"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

func TestAStreamOfAllPartitionsEndsWithItsPermission(t *testing.T) {
	r := startTopics(t, onlyOrders)
	require.NoError(t, r.real.CreateTopic(r.ctx, "orders", record.TopicConfig{Partitions: 2}, 0))
	r.fill("orders:1", "a")
	stream := call(r.alice.ConsumeStream(r.ctx, &logv1.TopicConsumeRequest{Topic: "orders"})).ok(t)
	require.EqualValues(t, 1, call(stream.Recv()).ok(t).GetPartition())
	r.reload(basePolicy + "p, alice, other, consume\n")
	r.fill("orders:0", "b")
	requireDenied(t, call(stream.Recv()).err)
	stream = call(r.alice.ConsumeStream(r.ctx, &logv1.TopicConsumeRequest{Topic: "orders", AllPartitions: &logv1.TopicRange{}})).ok(t)
	requireDenied(t, call(stream.Recv()).err)
}

func TestIdleStreamsPayForTheirPartitions(t *testing.T) {
	r := startTopics(t, onlyOrders, func(c *server.Config) { c.MemoryBytes = 32 * mib })
	require.NoError(t, r.real.CreateTopic(r.ctx, "orders", record.TopicConfig{Partitions: record.MaxPartitions}, 0))
	var err error
	streams := 0
	for ; err == nil && streams < 40; streams++ { // each takes about 1 MiB
		stream := call(r.alice.ConsumeStream(r.ctx, &logv1.TopicConsumeRequest{Topic: "orders", AllPartitions: &logv1.TopicRange{}})).ok(t)
		_, err = stream.Recv()
	}
	require.Equal(t, apierr.ReasonOverloaded, apierr.ReasonOf(err))
	require.Greater(t, streams, 5)
}
