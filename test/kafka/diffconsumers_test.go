package kafka_test

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// diffConsumers is a group of the type consumer. Each side has its own epochs and its own moments for assigning, so each gets
// its own heartbeats, and assignments are compared once both are stable. Only the assignor range has one correct result.
type diffConsumers struct {
	*differ
	group   string
	topics  []string
	members map[string]*diffConsumer // by id
	joins   int
}

type diffConsumer struct {
	first *consumerBeat
	next  map[*diffSide]*consumerBeat
}

// consumerGroup runs a group from its first member to its last, since its sessions cannot last for a whole seed.
func (d *differ) consumerGroup() {
	g := &diffConsumers{differ: d, group: d.prefix + "consumers", topics: []string{d.prefix + "c0", d.prefix + "c1"}, members: map[string]*diffConsumer{}}
	create := &kmsg.CreateTopicsRequest{Version: 7, TimeoutMillis: diffTimeout}
	for _, name := range g.topics {
		create.Topics = append(create.Topics, kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: 1 + d.Int32N(7), ReplicationFactor: 1})
	}
	d.call(create)
	g.awaitTopics(true)
	g.describe()
	for range 60 {
		if len(g.members) == 0 || d.oneIn(12) {
			g.add(g.newcomer())
		}
		m := g.members[oneOf(d, slices.Sorted(maps.Keys(g.members))...)]
		oneOf(d, g.beat, g.beat, g.beat, g.commit, g.commit, g.fetchOffsets, g.administer, oneOf(d, g.remove, g.restart, g.resubscribe))(m)
	}
	for _, id := range slices.Sorted(maps.Keys(g.members)) {
		g.remove(g.members[id])
	}
	d.call(&kmsg.DeleteGroupsRequest{Groups: []string{g.group}})
	d.call(&kmsg.DeleteTopicsRequest{Version: 5, TimeoutMillis: diffTimeout, TopicNames: g.topics})
	g.awaitTopics(false)
}

func (g *diffConsumers) awaitTopics(exist bool) {
	for _, name := range g.topics {
		g.await("Kafka's metadata", func() bool {
			got := g.kafka.ask(&kmsg.MetadataRequest{Version: 9, Topics: []kmsg.MetadataRequestTopic{{Topic: &name}}}).(*kmsg.MetadataResponse)
			return (got.Topics[0].ErrorCode == 0) == exist
		})
	}
}

// callAs compares the responses to a request that builds on a member's next heartbeat.
func (g *diffConsumers) callAs(m *diffConsumer, note string, build func(consumerBeat) kmsg.Request) {
	req := build(*m.next[g.kafka])
	g.finish(diffCall{req, g.title(req, note), g.kafka.send(req), g.logd.send(build(*m.next[g.logd]))})
}

func (g *diffConsumers) newcomer() *consumerBeat {
	g.joins++
	first := firstBeat(g.group, fmt.Sprint(diffStranger, g.joins), g.topics[:oneOf(g.differ, 1, 2)]...)
	first.Version = g.version(kmsg.ConsumerGroupHeartbeat)
	first.ServerAssignor = new("range")
	first.InstanceID = oneOf(g.differ, nil, new(fmt.Sprint("i", g.joins)))
	first.RackID = oneOf(g.differ, nil, new("rack"))
	return first
}

// add sends a dynamic member's first heartbeat twice, as after a lost response.
func (g *diffConsumers) add(first *consumerBeat) {
	if first.InstanceID == nil {
		g.call(first)
	}
	g.members[first.MemberID] = &diffConsumer{first, map[*diffSide]*consumerBeat{g.kafka: first, g.logd: first}}
	g.converge()
}

func (g *diffConsumers) converge() {
	for _, side := range []*diffSide{g.kafka, g.logd} {
		g.await("a stable group", func() bool {
			time.Sleep(20 * time.Millisecond)
			for _, m := range g.members {
				got := side.ask(m.next[side]).(*consumerResult)
				if got.ErrorCode != 0 {
					g.fail(fmt.Sprint(side.brokers, " responds ", diffText(got), " to ", diffText(m.next[side])))
				}
				m.next[side] = nextBeat(m.next[side], got)
			}
			return g.isSettled(side.ask(&kmsg.ConsumerGroupDescribeRequest{Groups: []string{g.group}}).(*kmsg.ConsumerGroupDescribeResponse).Groups[0])
		})
	}
	g.describe()
}

// isSettled also looks at the topics, since Kafka's coordinator learns of a new one late.
func (g *diffConsumers) isSettled(described kmsg.ConsumerGroupDescribeResponseGroup) bool {
	var subscribed, assigned []string
	for _, m := range described.Members {
		subscribed = append(subscribed, m.SubscribedTopics...)
		for _, t := range m.Assignment.TopicPartitions {
			assigned = append(assigned, t.Topic)
		}
	}
	isAwaited := func(topic string) bool {
		return slices.Contains(subscribed, topic) && !slices.Contains(assigned, topic)
	}
	return described.State == "Empty" || described.State == "Stable" && !slices.ContainsFunc(g.topics, isAwaited)
}

func (g *diffConsumers) describe() {
	g.call(&kmsg.ConsumerGroupDescribeRequest{
		Version: g.version(kmsg.ConsumerGroupDescribe), Groups: []string{g.group, g.groupName()}, IncludeAuthorizedOperations: g.oneIn(4),
	})
}

func (g *diffConsumers) depart(m *diffConsumer, epoch int32) {
	g.call(&consumerBeat{Version: 1, Group: g.group, MemberID: m.first.MemberID, InstanceID: m.first.InstanceID, MemberEpoch: epoch})
	delete(g.members, m.first.MemberID)
}

func (g *diffConsumers) remove(m *diffConsumer) {
	if m.first.InstanceID != nil && g.oneIn(2) {
		g.call(&kmsg.LeaveGroupRequest{Version: 5, Group: g.group, Members: []kmsg.LeaveGroupRequestMember{{InstanceID: m.first.InstanceID}}})
		delete(g.members, m.first.MemberID)
	} else {
		g.depart(m, -1)
	}
	g.converge()
}

func (g *diffConsumers) restart(m *diffConsumer) {
	if m.first.InstanceID == nil {
		g.add(m.first)
		return
	}
	again := *m.first
	again.MemberID += "r"
	g.call(&again, "unreleased")
	g.depart(m, -2)
	g.describe()
	g.add(&again)
}

func (g *diffConsumers) resubscribe(m *diffConsumer) {
	names := oneOf(g.differ, g.topics, g.topics[1:], []string{g.prefix + "missing"}, []string{})
	for _, next := range m.next {
		next.SubscribedTopicNames = names
	}
	g.converge()
}

var diffBeatMistakes = map[string]func(*consumerBeat){
	"no mistake":       func(*consumerBeat) {},
	"later epoch":      func(b *consumerBeat) { b.MemberEpoch++ },
	"invalid epoch":    func(b *consumerBeat) { b.MemberEpoch = -3 },
	"incomplete join":  func(b *consumerBeat) { b.MemberEpoch = 0 },
	"no id":            func(b *consumerBeat) { b.MemberID = "" },
	"unknown id":       func(b *consumerBeat) { b.MemberID = diffStranger },
	"first instance":   func(b *consumerBeat) { b.InstanceID = new("i1") },
	"unknown group":    func(b *consumerBeat) { b.Group += "?" },
	"unknown assignor": func(b *consumerBeat) { b.ServerAssignor = new("other") },
	"invalid pattern":  func(b *consumerBeat) { b.SubscribedTopicRegex = new("[") },
}

func (g *diffConsumers) beat(m *diffConsumer) {
	mistake := oneOf(g.differ, slices.Sorted(maps.Keys(diffBeatMistakes))...)
	g.callAs(m, mistake, func(b consumerBeat) kmsg.Request {
		diffBeatMistakes[mistake](&b)
		return &b
	})
}

func (g *diffConsumers) commit(m *diffConsumer) {
	mistake := oneOf(g.differ, "no mistake", "no mistake", "later epoch", "invalid epoch", "unknown id")
	topic, offset := oneOf(g.differ, g.topics...), g.Int64N(9)
	g.callAs(m, mistake, func(b consumerBeat) kmsg.Request {
		diffBeatMistakes[mistake](&b)
		return consumerCommit(&b, topic, offset)
	})
}

func (g *diffConsumers) fetchOffsets(m *diffConsumer) {
	mistake := oneOf(g.differ, "no mistake", "later epoch", "unknown id")
	g.callAs(m, mistake, func(b consumerBeat) kmsg.Request {
		diffBeatMistakes[mistake](&b)
		return &kmsg.OffsetFetchRequest{Version: 9, Groups: []kmsg.OffsetFetchRequestGroup{{Group: b.Group, MemberID: &b.MemberID, MemberEpoch: b.MemberEpoch}}}
	})
}

func (g *diffConsumers) administer(m *diffConsumer) {
	g.call(oneOf[kmsg.Request](g.differ,
		&kmsg.ListGroupsRequest{Version: 5, TypesFilter: []string{"consumer"}},
		&kmsg.DescribeGroupsRequest{Version: 5, Groups: []string{g.group}},
		&kmsg.DeleteGroupsRequest{Groups: []string{g.group}},
		&kmsg.HeartbeatRequest{Group: g.group, MemberID: m.first.MemberID},
		firstOffsetDelete(g.group, oneOf(g.differ, g.topics...)),
		consumerCommit(&consumerBeat{Group: g.group, MemberEpoch: -1}, g.topics[0], 0),
	))
}

// diffSortConsumers sorts the lists that Kafka takes from hash tables.
func diffSortConsumers(resp *kmsg.ConsumerGroupDescribeResponse) {
	for _, g := range resp.Groups {
		for _, m := range g.Members {
			slices.Sort(m.SubscribedTopics)
			for _, t := range slices.Concat(m.Assignment.TopicPartitions, m.TargetAssignment.TopicPartitions) {
				slices.Sort(t.Partitions)
			}
		}
	}
}
