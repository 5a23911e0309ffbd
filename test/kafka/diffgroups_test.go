package kafka_test

import (
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// diffSession is so long that no timer of a group fires during a seed.
const diffSession = 1_800_000

type diffMember = kmsg.DescribeGroupsResponseGroupMember

// diffRebalance is what a group's description does not say.
type diffRebalance struct {
	generation int32
	leader     string
	protocol   *string
	join       *diffCall    // it has begun a rebalance, and waits
	awaited    []diffMember // the members that it waits for
}

type diffGroup struct {
	kmsg.DescribeGroupsResponseGroup
	*diffRebalance
}

func (d *differ) groupName() string { return d.prefix + oneOf(d, "g0", "g0", "g1", "shop/größe *") }

// inGroup returns a step that first compares the descriptions of a group.
func (d *differ) inGroup(step func(diffGroup)) func() {
	return func() { step(d.describeGroup(d.groupName())) }
}

func (d *differ) describeGroup(name string) diffGroup {
	req := &kmsg.DescribeGroupsRequest{Version: d.version(kmsg.DescribeGroups), Groups: []string{name}, IncludeAuthorizedOperations: d.oneIn(8)}
	described := d.kafka.group(name)
	d.call(req, described.State)
	if d.rebalances[name] == nil {
		d.rebalances[name] = &diffRebalance{protocol: new("range")}
	}
	return diffGroup{described, d.rebalances[name]}
}

func (s *diffSide) group(name string) kmsg.DescribeGroupsResponseGroup {
	g := s.ask(&kmsg.DescribeGroupsRequest{Version: 5, Groups: []string{name}}).(*kmsg.DescribeGroupsResponse).Groups[0]
	slices.SortFunc(g.Members, func(a, b diffMember) int { return strings.Compare(a.MemberID, b.MemberID) })
	return g
}

// member mostly returns one of the group. Otherwise it is unknown, or has another's instance id.
func (d *differ) member(g diffGroup) diffMember {
	if len(g.Members) == 0 {
		return diffMember{MemberID: diffStranger}
	}
	m := oneOf(d, g.Members...)
	return diffMember{MemberID: mostly(d, m.MemberID, diffStranger, ""), InstanceID: mostly(d, m.InstanceID, nil, new("i0"))}
}

func (d *differ) generation(g diffGroup) int32 {
	return mostly(d, g.generation, g.generation-1, g.generation+1, -1)
}

// joinRequest lists the strategies in one order, since Kafka settles a tied vote by chance.
func (d *differ) joinRequest(g diffGroup, m diffMember) *kmsg.JoinGroupRequest {
	req := &kmsg.JoinGroupRequest{
		Version: d.version(kmsg.JoinGroup), Group: g.Group, MemberID: m.MemberID, InstanceID: m.InstanceID, ProtocolType: "consumer",
		SessionTimeoutMillis: diffSession, RebalanceTimeoutMillis: diffSession,
	}
	if m.InstanceID != nil {
		req.Version = 5 + req.Version%5
	}
	subscription := kmsg.ConsumerMemberMetadata{Topics: d.topicNames()[:oneOf(d, 1, 1, 1, 2)]}
	for _, name := range []string{"sticky", "range"}[oneOf(d, 0, 0, 0, 1):] {
		req.Protocols = append(req.Protocols, kmsg.JoinGroupRequestProtocol{Name: name, Metadata: subscription.AppendTo(nil)})
	}
	return req
}

// join may leave a rebalance open, so that other calls meet it. The group's next join completes it.
func (d *differ) join(g diffGroup) {
	if g.State == "PreparingRebalance" {
		d.completeRebalance(g)
		return
	}
	m := diffMember{MemberID: mostly(d, "", diffStranger), InstanceID: oneOf(d, nil, nil, new("i0"), new("i1"))}
	if d.IntN(4) < len(g.Members) {
		m = d.member(g)
	}
	req := d.joinRequest(g, m)
	switch mistake := d.IntN(40); {
	case mistake == 0:
		req.SessionTimeoutMillis = oneOf[int32](d, 5999, diffSession+1)
	case mistake == 1 && g.State != "Dead":
		req.Protocols = nil
	case mistake == 2:
		req.Group = ""
	case mistake == 3 && len(g.Members) > 0:
		req.ProtocolType = "connect"
	case mistake == 4 && len(g.Members) > 0:
		req.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: "other"}}
	}
	if req.Version >= 4 && m.MemberID == "" && m.InstanceID == nil {
		resp := d.call(req).(*kmsg.JoinGroupResponse)
		if resp.ErrorCode != kerr.MemberIDRequired.Code {
			return
		}
		req.MemberID = resp.MemberID
	}
	others := slices.DeleteFunc(g.Members, func(other diffMember) bool { return diffIsSame(m, other) })
	call := d.begin(req, g.State)
	if len(others) == 0 || !d.isWaiting(g, call.kafka) {
		d.finishJoin(g, call)
		return
	}
	if !d.isWaiting(g, call.logd) {
		d.fail("only Kafka rebalances after " + diffText(req))
	}
	g.join = &call
	g.awaited = others
}

func diffIsSame(a, b diffMember) bool {
	return a.MemberID == b.MemberID || a.InstanceID != nil && b.InstanceID != nil && *a.InstanceID == *b.InstanceID
}

func (d *differ) isWaiting(g diffGroup, join *diffReply) bool {
	d.await("a join", func() bool { return join.hasArrived() || join.side.group(g.Group).State == "PreparingRebalance" })
	return !join.hasArrived()
}

func (d *differ) finishJoin(g diffGroup, call diffCall) {
	if resp := d.finish(call).(*kmsg.JoinGroupResponse); resp.ErrorCode == 0 {
		d.await("Kafka's new group", func() bool { return d.kafka.group(g.Group).State != "Dead" })
		g.generation = resp.Generation
		g.protocol = resp.Protocol
		// A static leader that returns is told its former id as the leader's.
		g.leader = resp.MemberID
		if slices.ContainsFunc(d.kafka.group(g.Group).Members, func(m diffMember) bool { return m.MemberID == resp.LeaderID }) {
			g.leader = resp.LeaderID
		}
	}
}

func (d *differ) completeRebalance(g diffGroup) {
	var calls []diffCall
	awaited := g.Members
	if g.join != nil {
		calls = append(calls, *g.join)
		awaited = g.awaited
		g.join = nil
	}
	for _, m := range awaited {
		calls = append(calls, d.begin(d.joinRequest(g, m), g.State))
	}
	for _, call := range calls {
		d.finishJoin(g, call)
	}
}

func (d *differ) syncRequest(g diffGroup, m diffMember) *kmsg.SyncGroupRequest {
	req := &kmsg.SyncGroupRequest{Version: d.version(kmsg.SyncGroup), Group: g.Group, Generation: g.generation, MemberID: m.MemberID, InstanceID: m.InstanceID}
	req.ProtocolType = new("consumer")
	req.Protocol = g.protocol
	if m.MemberID == g.leader {
		for _, to := range g.Members {
			req.GroupAssignment = append(req.GroupAssignment, kmsg.SyncGroupRequestGroupAssignment{
				MemberID: mostly(d, to.MemberID, diffStranger), MemberAssignment: d.payload(),
			})
		}
	}
	return req
}

func (d *differ) sync(g diffGroup) {
	req := d.syncRequest(g, d.member(g))
	req.Generation = d.generation(g)
	req.ProtocolType = mostly(d, req.ProtocolType, new("connect"))
	req.Protocol = mostly(d, req.Protocol, new("other"))
	if g.State == "Stable" && d.oneIn(12) {
		req.Protocol = nil
		d.call(req, "no protocol")
		return
	}
	call := d.begin(req, g.State)
	if g.State == "CompletingRebalance" && req.MemberID != g.leader {
		d.call(d.syncRequest(g, diffMember{MemberID: g.leader}), g.State)
	}
	d.finish(call)
}

func (d *differ) heartbeat(g diffGroup) {
	m := d.member(g)
	d.call(&kmsg.HeartbeatRequest{
		Version: d.version(kmsg.Heartbeat), Group: g.Group, Generation: d.generation(g), MemberID: m.MemberID, InstanceID: m.InstanceID,
	}, g.State)
}

func (d *differ) leave(g diffGroup) {
	leaving := []diffMember{d.member(g), d.member(g)}[:oneOf(d, 1, 1, 2)]
	req := &kmsg.LeaveGroupRequest{Version: d.version(kmsg.LeaveGroup), Group: g.Group, MemberID: leaving[0].MemberID}
	// Kafka chooses a leader's successor by chance. So only the last two members may lose their leader.
	if len(g.Members) > 2 {
		leaving = slices.DeleteFunc(slices.Clone(g.Members), func(m diffMember) bool { return m.MemberID == g.leader })[:len(leaving)]
		if g.join != nil && !slices.ContainsFunc(g.Members, func(m diffMember) bool { return m.MemberID == g.leader }) {
			d.completeRebalance(g) // the waiting join has replaced the leader
			return
		}
		req.MemberID = leaving[0].MemberID
	}
	for _, m := range leaving {
		req.Members = append(req.Members, kmsg.LeaveGroupRequestMember{MemberID: m.MemberID, InstanceID: m.InstanceID})
	}
	d.call(req, g.State)
	if g.join == nil {
		return
	}
	remaining := d.kafka.group(g.Group).Members
	g.awaited = slices.DeleteFunc(g.awaited, func(m diffMember) bool {
		return !slices.ContainsFunc(remaining, func(other diffMember) bool { return diffIsSame(m, other) })
	})
	if hasLeft := len(g.awaited) == len(remaining); hasLeft || len(g.awaited) == 0 {
		d.finishJoin(g, *g.join)
		g.join = nil
	}
}

func (d *differ) commit(g diffGroup) {
	req := &kmsg.OffsetCommitRequest{Version: d.version(kmsg.OffsetCommit), Group: g.Group, Generation: -1, RetentionTimeMillis: -1}
	if hasMembers := len(g.Members) > 0; mostly(d, hasMembers, !hasMembers) {
		m := d.member(g)
		req.MemberID = m.MemberID
		req.InstanceID = m.InstanceID
		req.Generation = d.generation(g)
	}
	long := strings.Repeat("m", 4096)
	if g.State != "Dead" && d.oneIn(2) {
		long += "m"
	}
	for _, name := range d.someTopics() {
		topic := kmsg.OffsetCommitRequestTopic{Topic: name}
		for _, index := range d.somePartitions(name) {
			topic.Partitions = append(topic.Partitions, kmsg.OffsetCommitRequestTopicPartition{
				Partition: index, Offset: d.offset(name, index), LeaderEpoch: mostly[int32](d, -1, 0),
				Metadata: mostly(d, oneOf(d, nil, new(""), new(fmt.Sprint("größe ", d.IntN(9)))), &long),
			})
		}
		req.Topics = append(req.Topics, topic)
	}
	d.call(req, g.State)
}

func (d *differ) offsetFetch() {
	req := &kmsg.OffsetFetchRequest{Version: d.version(kmsg.OffsetFetch), Group: d.groupName(), RequireStable: d.oneIn(2)}
	if d.oneIn(2) {
		for _, name := range d.someTopics() {
			req.Topics = append(req.Topics, kmsg.OffsetFetchRequestTopic{Topic: name, Partitions: d.somePartitions(name)})
		}
	}
	for _, name := range slices.Compact([]string{req.Group, d.groupName()}) {
		group := kmsg.OffsetFetchRequestGroup{Group: name, MemberEpoch: -1}
		for _, t := range req.Topics {
			group.Topics = append(group.Topics, kmsg.OffsetFetchRequestGroupTopic{Topic: t.Topic, Partitions: t.Partitions})
		}
		req.Groups = append(req.Groups, group)
	}
	d.call(req)
}

func (d *differ) offsetDelete() {
	g := d.describeGroup(d.groupName())
	req := &kmsg.OffsetDeleteRequest{Version: d.version(kmsg.OffsetDelete), Group: mostly(d, g.Group, "")}
	for _, name := range d.someTopics() {
		if len(g.Members) > 0 && name == d.topicNames()[1] {
			continue // subscriptions to it come and go
		}
		topic := kmsg.OffsetDeleteRequestTopic{Topic: name}
		for _, index := range d.somePartitions(name) {
			topic.Partitions = append(topic.Partitions, kmsg.OffsetDeleteRequestTopicPartition{Partition: index})
		}
		req.Topics = append(req.Topics, topic)
	}
	d.call(req, g.State)
}

func (d *differ) deleteGroups() {
	d.call(&kmsg.DeleteGroupsRequest{Version: d.version(kmsg.DeleteGroups), Groups: []string{d.groupName(), d.groupName()}[:oneOf(d, 1, 2)]})
}

func (d *differ) listGroups() {
	d.call(&kmsg.ListGroupsRequest{
		Version:      d.version(kmsg.ListGroups),
		StatesFilter: oneOf(d, nil, []string{"Stable"}, []string{"empty", "PreparingRebalance"}, []string{"other"}),
		TypesFilter:  oneOf(d, nil, []string{"Classic"}, []string{"consumer"}),
	})
}

func (d *differ) findCoordinator() {
	d.call(&kmsg.FindCoordinatorRequest{
		Version: d.version(kmsg.FindCoordinator), CoordinatorKey: mostly(d, d.groupName(), ""), CoordinatorKeys: []string{d.groupName(), d.groupName()},
	})
}
