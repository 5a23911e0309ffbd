package kafka_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/pkg/devcluster"
)

func TestMetadata(t *testing.T) {
	t.Parallel()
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

// KF4, KF13: the last node has heard of neither the growth nor the new topic.
func TestMetadataNeverGoesBack(t *testing.T) {
	t.Parallel()
	c := start(t)
	impatient := func(p *config.Proxy) { p.Produce.HoldTimeout = 2 * time.Second }
	c.createTopic("orders", 2)
	a := topicAdmin{dial(t, c.addProxy(func(p *config.Proxy) { p.Produce.HoldTimeout = testTimeout }).broker)}
	c.killLeader()
	require.Len(t, a.find("orders").Partitions, 2, "a failover only delays the response")
	for _, n := range c.Nodes() {
		if !n.Running() {
			require.NoError(t, n.Revive())
			require.Eventually(t, func() bool { return n.Agent().View().Ready }, testTimeout, 5*time.Millisecond)
		}
	}

	leader, err := c.WaitLeader(t.Context())
	require.NoError(t, err)
	slow := c.Nodes()[(slices.Index(c.Nodes(), leader)+1)%3]
	other := c.addProxy(impatient)
	require.NoError(t, slow.Kill())
	a.is(nil, a.grow("orders", 6))
	a.is(nil, a.create("later", 1))
	others := slices.DeleteFunc(slices.Clone(c.Nodes()), func(n *devcluster.Node) bool { return n == slow })
	for _, n := range others {
		require.NoError(t, n.Kill())
	}
	require.NoError(t, slow.Revive())
	b := topicAdmin{dial(t, other.broker)}
	for _, topic := range b.metadata(true, "orders", "later", "missing").Topics {
		b.is(kerr.LeaderNotAvailable, topic.ErrorCode)
	}
	for _, all := range []kmsg.Request{&kmsg.MetadataRequest{Version: 12}, &kmsg.DescribeLogDirsRequest{Version: 2}} {
		conn := dial(t, other.broker)
		conn.send(all)
		conn.requireClosed() // no code says that a list is incomplete
	}

	require.NoError(t, others[0].Revive())
	require.Len(t, a.find("orders").Partitions, 6)
	require.Equal(t, []string{"default", "later", "orders"}, a.list())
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
