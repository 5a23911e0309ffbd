package kafka_test

import (
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// abandonedCommit closes the connection behind a commit. That commit counts, and a later one replaces it.
func (d *differ) abandonedCommit() {
	outsider := &consumerBeat{Group: d.prefix + "closing", MemberEpoch: -1}
	offsets := &kmsg.OffsetFetchRequest{Version: 7, Group: outsider.Group}
	d.withTopic("committed", 1, nil, func(topic string) {
		for _, side := range []*diffSide{d.kafka, d.logd} {
			conn := dial(d.t, side.brokers[0])
			conn.send(consumerCommit(outsider, topic, 10))
			require.NoError(d.t, conn.Close())
			d.await("the abandoned commit", func() bool { return len(side.ask(offsets).(*kmsg.OffsetFetchResponse).Topics) > 0 })
		}
		d.call(offsets)
		d.call(consumerCommit(outsider, topic, oneOf[int64](d, 5, 20)))
		d.call(offsets)
		d.call(&kmsg.DeleteGroupsRequest{Groups: []string{outsider.Group}})
	})
}

// abandonedJoin closes the connection during a member's first join. logd then goes on as Kafka does once that member has left.
func (d *differ) abandonedJoin() {
	g := d.describeGroup(d.prefix + "abandoned")
	stays := d.joinRequest(g, diffMember{})
	stays.Version = 3 // it needs no invitation
	joined := d.call(stays).(*kmsg.JoinGroupResponse)
	stays.MemberID = joined.MemberID
	d.call(&kmsg.SyncGroupRequest{Group: g.Group, Generation: joined.Generation, MemberID: stays.MemberID})

	abandoned := *d.joinRequest(g, diffMember{})
	for _, side := range []*diffSide{d.kafka, d.logd} {
		leaves := &wireMember{rawConn: dial(d.t, side.brokers[0]), req: new(abandoned)}
		leaves.beginJoin()
		d.await("the second member", func() bool { return len(side.group(g.Group).Members) == 2 })
		require.NoError(d.t, leaves.Close())
	}
	d.await("the removal of the second member", func() bool { return len(d.logd.group(g.Group).Members) == 1 })
	describe := &kmsg.DescribeGroupsRequest{Version: 5, Groups: []string{g.Group}}
	for _, m := range d.call(describe, "abandoned join").(*kmsg.DescribeGroupsResponse).Groups[0].Members {
		if m.MemberID != stays.MemberID {
			d.kafka.ask(&kmsg.LeaveGroupRequest{Group: g.Group, MemberID: m.MemberID})
		}
	}
	d.call(&kmsg.HeartbeatRequest{Group: g.Group, Generation: joined.Generation, MemberID: stays.MemberID})
	d.call(stays)
	d.call(&kmsg.LeaveGroupRequest{Group: g.Group, MemberID: stays.MemberID})
	d.call(&kmsg.DeleteGroupsRequest{Groups: []string{g.Group}})
}
