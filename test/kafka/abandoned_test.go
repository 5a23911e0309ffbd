package kafka_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/config"
)

// commitAndClose sends a commit for partition 0 of the default topic, then further requests, and reads no response.
func commitAndClose(t *testing.T, broker, group string, offset int64, further ...kmsg.Request) {
	conn := dial(t, broker)
	topic := kmsg.OffsetCommitRequestTopic{Topic: "default", Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: offset}}}
	conn.send(&kmsg.OffsetCommitRequest{Version: 8, Group: group, Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{topic}})
	for _, req := range further {
		conn.send(req)
	}
	require.NoError(t, conn.Close())
}

// KF14
func TestALastCommitCountsAndAnAbandonedOneDoesNot(t *testing.T) {
	t.Parallel()
	c := start(t, oneNode)
	patient := func(p *config.Proxy) { p.Produce.HoldTimeout = testTimeout }
	first := c.addProxy(patient)
	second := c.addProxy(patient)
	commitAndClose(t, first.broker, "last", 5)
	last := newCommitter(t, second.broker, "last", "default")
	require.Eventually(t, func() bool { return slices.Equal([]string{"0=5"}, last.fetch(0)) }, testTimeout, 5*time.Millisecond)

	node := c.killLeader()
	for i := range 3 {
		commitAndClose(t, first.broker, fmt.Sprint("g", i), 10, slices.Repeat([]kmsg.Request{new(kmsg.HeartbeatRequest)}, i)...)
		first.awaitLine(t, fmt.Sprint("name=g", i)) // it has given the commit up
	}
	require.NoError(t, node.Revive())
	for i := range 3 {
		later := newCommitter(t, second.broker, fmt.Sprint("g", i), "default")
		require.Equal(t, []string{"0=-1"}, later.fetch(0))
		later.are(nil, later.commit(20, "", 0))
		require.Equal(t, []string{"0=20"}, newCommitter(t, first.broker, later.group, "default").fetch(0))
	}
}

func TestAnAbandonedJoinDelaysNoRebalance(t *testing.T) {
	t.Parallel()
	c := start(t, oneNode)
	for _, version := range []int16{1, 9} {
		stays := newWireMember(t, c.broker, fmt.Sprint("g", version), version)
		stays.lead(nil)
		leaves := newWireMember(t, c.broker, stays.req.Group, version)
		leaves.beginJoin()
		stays.awaitMembers(2)
		require.NoError(t, leaves.Close())
		stays.awaitMembers(1) // its session would last five minutes
		require.Equal(t, kerr.RebalanceInProgress, stays.heartbeat())
		stays.lead([]byte("all"))
		require.Len(t, stays.joined.Members, 1)
	}
}
