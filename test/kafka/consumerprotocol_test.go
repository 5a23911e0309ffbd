package kafka_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/config"
)

type (
	consumerBeat   = kmsg.ConsumerGroupHeartbeatRequest
	consumerResult = kmsg.ConsumerGroupHeartbeatResponse
)

func firstBeat(group, id string, topics ...string) *consumerBeat {
	return &consumerBeat{
		Version: 1, Group: group, MemberID: id, RebalanceTimeoutMillis: 300_000, SubscribedTopicNames: topics, Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{},
	}
}

// nextBeat returns the heartbeat of a member that has obeyed a response.
func nextBeat(last *consumerBeat, got *consumerResult) *consumerBeat {
	next := &consumerBeat{Version: last.Version, Group: last.Group, MemberID: *got.MemberID, MemberEpoch: got.MemberEpoch, RebalanceTimeoutMillis: -1, Topics: last.Topics}
	if got.Assignment != nil {
		next.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
		for _, t := range got.Assignment.Topics {
			next.Topics = append(next.Topics, kmsg.ConsumerGroupHeartbeatRequestTopic(t))
		}
	}
	return next
}

func describeConsumers(conn *rawConn, group string) kmsg.ConsumerGroupDescribeResponseGroup {
	return ask[*kmsg.ConsumerGroupDescribeResponse](conn, &kmsg.ConsumerGroupDescribeRequest{Version: 1, Groups: []string{group}}).Groups[0]
}

func consumerCommit(by *consumerBeat, topic string, offset int64) *kmsg.OffsetCommitRequest {
	return &kmsg.OffsetCommitRequest{Version: 9, Group: by.Group, MemberID: by.MemberID, Generation: by.MemberEpoch, Topics: []kmsg.OffsetCommitRequestTopic{
		{Topic: topic, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: offset, LeaderEpoch: -1}}},
	}}
}

func firstOffsetDelete(group, topic string) *kmsg.OffsetDeleteRequest {
	return &kmsg.OffsetDeleteRequest{Group: group, Topics: []kmsg.OffsetDeleteRequestTopic{{Topic: topic, Partitions: make([]kmsg.OffsetDeleteRequestTopicPartition, 1)}}}
}

// KF7.
func TestTheConsumerProtocolSpansProxiesAndAFailover(t *testing.T) {
	t.Parallel()
	c := start(t)
	c.createTopic("orders", 4)
	second := c.addProxy()
	a := newGroupConsumer(t, c.broker, "orders", kgo.ServerSideBalancer(), kgo.ConsumeRegex())
	requireGroupShares(t, "orders", "alone", a)
	b := newGroupConsumer(t, second.broker, "orders", kgo.ServerSideBalancer(), kgo.InstanceID("b"))
	requireGroupShares(t, "orders", "shared", a, b)
	conn := dial(t, c.broker)
	before := describeConsumers(conn, "orders")
	require.Equal(t, "Stable", before.State)

	c.killLeader()
	for _, m := range before.Members {
		beat := &consumerBeat{Version: 1, Group: "orders", MemberID: m.MemberID, MemberEpoch: m.MemberEpoch, RebalanceTimeoutMillis: -1}
		require.Zero(t, ask[*consumerResult](conn, beat).ErrorCode, "the proxy holds it")
	}
	requireGroupShares(t, "orders", "after", a, b)
	require.Equal(t, before, describeConsumers(conn, "orders"))

	b.Close()
	b = newGroupConsumer(t, c.broker, "orders", kgo.ServerSideBalancer(), kgo.InstanceID("b"))
	requireGroupShares(t, "orders", "restarted", a, b)
	require.Equal(t, before.Epoch, b.generation())
	_, revoked := a.partitions()
	require.Equal(t, 2, revoked)
	a.Close()
	requireGroupShares(t, "orders", "taken over", b)
}

func TestTheConsumerProtocolOnTheWire(t *testing.T) {
	t.Parallel()
	c := start(t, oneNode, withRules(t, "p, billing, bill*, consume", "p, billing, audit, produce"))
	for _, topic := range []string{"bills", "audit", "secret"} {
		c.createTopic(topic, 2)
	}
	conn := dial(t, c.broker)
	billing := dial(t, c.addProxy(func(p *config.Proxy) { p.Principal = "billing" }).broker)
	beat := func(conn *rawConn, req *consumerBeat) *consumerBeat {
		got := ask[*consumerResult](conn, req)
		require.NoError(t, kerr.ErrorForCode(got.ErrorCode))
		return nextBeat(req, got)
	}
	commit := func(by *consumerBeat) error {
		return kerr.ErrorForCode(ask[*kmsg.OffsetCommitResponse](billing, consumerCommit(by, "bills", 7)).Topics[0].Partitions[0].ErrorCode)
	}

	require.Equal(t, kerr.GroupAuthorizationFailed.Code, ask[*consumerResult](billing, firstBeat("other", "a", "bills")).ErrorCode)
	require.Equal(t, kerr.TopicAuthorizationFailed.Code, ask[*consumerResult](billing, firstBeat("billing", "a", "bills", "audit")).ErrorCode)
	require.Equal(t, kerr.GroupAuthorizationFailed.Code, describeConsumers(billing, "other").ErrorCode)
	require.Equal(t, kerr.GroupIDNotFound.Code, describeConsumers(billing, "billing").ErrorCode)

	a := firstBeat("billing", "\xff")
	a.SubscribedTopicRegex = new(".*")
	a = beat(billing, a)
	old := firstBeat("billing", "", "secret", "bills:1", "\xff")
	old.Version = 0
	require.Len(t, beat(conn, old).Topics, 1, "invalid names match nothing")
	members := describeConsumers(billing, "billing").Members
	require.Empty(t, members[0].SubscribedTopics)
	require.Empty(t, members[0].Assignment.TopicPartitions)
	require.Equal(t, []kmsg.AssignmentTopicPartition{{TopicID: a.Topics[0].TopicID, Topic: "bills", Partitions: []int32{0, 1}}}, members[1].Assignment.TopicPartitions)

	listed := ask[*kmsg.ListGroupsResponse](conn, &kmsg.ListGroupsRequest{Version: 5, TypesFilter: []string{"Consumer"}})
	require.Equal(t, []kmsg.ListGroupsResponseGroup{{Group: "billing", ProtocolType: "consumer", GroupState: "Reconciling", GroupType: "consumer"}}, listed.Groups)
	require.NoError(t, commit(a))
	require.Equal(t, kerr.GroupSubscribedToTopic.Code, ask[*kmsg.OffsetDeleteResponse](conn, firstOffsetDelete("billing", "bills")).Topics[0].Partitions[0].ErrorCode)

	fetched := ask[*kmsg.OffsetFetchResponse](billing, &kmsg.OffsetFetchRequest{Version: 9, Groups: []kmsg.OffsetFetchRequestGroup{
		{Group: "other"}, {Group: "billing", MemberID: new("stranger")}, {Group: "billing", MemberID: &a.MemberID},
		{Group: "billing", Topics: []kmsg.OffsetFetchRequestGroupTopic{}},
	}}).Groups
	require.Equal(t, kerr.GroupAuthorizationFailed.Code, fetched[0].ErrorCode)
	require.Equal(t, kerr.UnknownMemberID.Code, fetched[1].ErrorCode)
	require.EqualValues(t, 7, fetched[2].Topics[0].Partitions[0].Offset)
	require.Empty(t, fetched[3].Topics)

	a.SubscribedTopicRegex = new("")
	require.Empty(t, beat(billing, beat(billing, a)).Topics, "an empty pattern ends the subscription")
	require.ErrorIs(t, commit(a), kerr.StaleMemberEpoch)
}
