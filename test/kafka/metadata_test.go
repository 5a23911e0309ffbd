package kafka_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestMetadata(t *testing.T) {
	c := start(t, oneNode)
	a := topicAdmin{dial(t, c.broker)}
	c.createTopic("orders", 3)
	for version := range int16(13) {
		resp := ask[*kmsg.MetadataResponse](a.rawConn, &kmsg.MetadataRequest{Version: version})
		require.Equal(t, c.broker, fmt.Sprint(resp.Brokers[0].Host, ":", resp.Brokers[0].Port))
		require.Len(t, resp.Topics, 2)
		require.Len(t, resp.Topics[1].Partitions, 3)
	}
	none := ask[*kmsg.MetadataResponse](a.rawConn, &kmsg.MetadataRequest{Version: 4, Topics: []kmsg.MetadataRequestTopic{}})
	require.Empty(t, none.Topics)
	require.Equal(t, *none.ClusterID, ask[*kmsg.DescribeClusterResponse](a.rawConn, new(kmsg.DescribeClusterRequest)).ClusterID)
	require.Len(t, a.metadata(false, slices.Repeat([]string{"orders"}, 5000)...).Topics, 1)
	for _, name := range []string{"", "a b", "orders:1", "\xff", strings.Repeat("x", 250)} {
		a.is(kerr.InvalidTopicException, a.findOrCreate(name))
		a.is(kerr.InvalidTopicException, a.alter(name, "retention.ms=-1"))
	}

	id := a.find("orders").TopicID
	require.Equal(t, "orders", *a.findID(id).Topic)
	for _, i := range []int{0, 15} { // another cluster, and partition 1
		other := id
		other[i]++
		a.is(kerr.UnknownTopicID, a.findID(other).ErrorCode)
	}

	a.is(nil, a.delete("orders"))
	a.is(kerr.UnknownTopicOrPartition, a.find("orders").ErrorCode)
	a.is(nil, a.findOrCreate("orders"))
	a.is(kerr.UnknownTopicID, a.findID(id).ErrorCode)
	_, err := c.log.Topic("orders").Delete(t.Context())
	require.NoError(t, err)
	a.is(kerr.UnknownTopicOrPartition, a.findOrCreate("orders"))

	var many []string
	for i := range 600 {
		many = append(many, fmt.Sprintf("t%03d", i))
	}
	for range 5 {
		require.Len(t, a.metadata(true, many...).Topics, len(many))
	}
	require.Equal(t, many, a.list()[1:])
}

// KF4
func TestMetadataWithoutALeaderReportsNoAbsence(t *testing.T) {
	c := start(t)
	a := topicAdmin{dial(t, c.broker)}
	c.killLeader()
	c.createTopic("orders", 2)
	c.createTopic("later", 1) // its entry tells the follower that the first is committed
	c.killLeader()
	topics := a.metadata(true, "orders", "missing").Topics
	require.Len(t, topics[0].Partitions, 2)
	a.is(kerr.LeaderNotAvailable, topics[1].ErrorCode)
}

func BenchmarkMetadataOf10000Partitions(b *testing.B) {
	for _, partitions := range []int{10, 1000} {
		b.Run(fmt.Sprint(partitions, " in each topic"), func(b *testing.B) {
			c := start(b, oneNode)
			for i := range 10_000 / partitions {
				c.createTopic(fmt.Sprint("orders-", i), int32(partitions))
			}
			conn := dial(b, c.broker)
			b.ReportAllocs()
			for b.Loop() {
				conn.send(&kmsg.MetadataRequest{Version: 12})
				_, err := conn.readFrame()
				require.NoError(b, err)
			}
		})
	}
}
