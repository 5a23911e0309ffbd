package e2e_test

import (
	"fmt"
	"slices"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/internal/testutil/kafkabatch"
	"github.com/logd-io/logd/test/harness"
)

const (
	sampleKafkaPartitions = 3
	// producerMemory is how long a cluster remembers an idempotent producer, less a margin for the test.
	producerMemory = 23 * time.Hour
	// consumerSession is how long the leader waits for a member of the consumer protocol, less such a margin.
	consumerSession = 35 * time.Second
)

// sampleKafkaTopic is what Kafka's clients know of a topic in a sample. Its records are in the sample's Topics.
type sampleKafkaTopic struct {
	Name     string
	Settings []string // name=value, of those that the topic has itself
	Groups   []sampleGroup

	// The idempotent producer that wrote the only batch of partition 1.
	ProducerID    int64
	ProducerEpoch int16
	ProducedAt    time.Time
}

// sampleGroup is a consumer group with one member. Without a member, it would expire a week after the release.
type sampleGroup struct {
	ID, Member string
	Generation int32    // the member's epoch in a group of the consumer protocol
	Commits    []string // offset and metadata, by partition
}

// kafkaAddress returns where a proxy listens for Kafka's clients after listenForKafka.
func (w *world) kafkaAddress(p *harness.Proxy) string {
	return w.Addr(101+slices.Index(w.Proxy, p), 9092)
}

// listenForKafka turns on the Kafka listener of proxies that have not started yet.
func (w *world) listenForKafka(proxies ...*harness.Proxy) {
	for _, p := range proxies {
		p.Args = append(p.Args, "-kafka", w.kafkaAddress(p))
	}
}

// kafkaCaller sends single requests to the Kafka listener of a world's proxy.
type kafkaCaller struct {
	w      *world
	broker *kgo.Broker
}

func (w *world) newKafkaCaller() kafkaCaller {
	cl, err := kgo.NewClient(kgo.SeedBrokers(w.kafkaAddress(w.proxy)), kgo.RequestTimeoutOverhead(waitTimeout))
	require.NoError(w.t, err)
	w.t.Cleanup(cl.Close)
	return kafkaCaller{w, cl.SeedBrokers()[0]}
}

func callKafka[Response kmsg.Response](k kafkaCaller, req kmsg.Request) Response {
	k.w.t.Helper()
	resp, err := k.broker.Request(k.w.ctx, req)
	require.NoError(k.w.t, err)
	return resp.(Response)
}

func (k kafkaCaller) requireSuccess(code int16) {
	k.w.t.Helper()
	require.NoError(k.w.t, kerr.ErrorForCode(code))
}

// writeTopic creates a topic with settings, fills its partitions, and gives it a group of each protocol.
func (k kafkaCaller) writeTopic(name string) sampleKafkaTopic {
	created := callKafka[*kmsg.CreateTopicsResponse](k, &kmsg.CreateTopicsRequest{Topics: []kmsg.CreateTopicsRequestTopic{{
		Topic: name, NumPartitions: sampleKafkaPartitions, ReplicationFactor: 3,
		Configs: []kmsg.CreateTopicsRequestTopicConfig{{Name: "retention.ms", Value: new("-1")}, {Name: "segment.ms", Value: new("3600000")}},
	}}})
	k.requireSuccess(created.Topics[0].ErrorCode)
	producer := callKafka[*kmsg.InitProducerIDResponse](k, kmsg.NewPtrInitProducerIDRequest())
	k.requireSuccess(producer.ErrorCode)
	t := sampleKafkaTopic{
		Name: name, Settings: k.ownSettings(name), ProducerID: producer.ProducerID, ProducerEpoch: producer.ProducerEpoch, ProducedAt: time.Now(),
	}
	shapes := kafkabatch.New(
		kmsg.Record{TimestampDelta64: 2000}, // a null key and a null value
		kmsg.Record{TimestampDelta64: 1000, Key: []byte{}, Value: []byte{}},
		kmsg.Record{TimestampDelta64: 3000, Key: []byte{0, 0xff}, Value: []byte("v"), Headers: []kmsg.Header{{Key: "h", Value: []byte("1")}, {Key: "h"}}},
	)
	for partition, batch := range []kafkabatch.Batch{shapes, t.idempotentBatch(), kafkabatch.Of("x", "y", "z")} {
		k.requireSuccess(k.produce(name, int32(partition), batch).ErrorCode)
	}
	t.Groups = []sampleGroup{k.joinClassic("shop/büro "+name, name), k.joinConsumer("consumer."+name, name)}
	for i, g := range t.Groups {
		k.commit(name, g, 1)
		t.Groups[i].Commits = k.commits(name, g.ID)
	}
	return t
}

func (t sampleKafkaTopic) idempotentBatch() kafkabatch.Batch {
	return kafkabatch.Of("once", "only").From(t.ProducerID, t.ProducerEpoch, 0)
}

func (k kafkaCaller) produce(topic string, partition int32, batch kafkabatch.Batch) kmsg.ProduceResponseTopicPartition {
	req := kafkabatch.Request(topic, batch)
	req.Topics[0].Partitions[0].Partition = partition
	return callKafka[*kmsg.ProduceResponse](k, req).Topics[0].Partitions[0]
}

func (k kafkaCaller) ownSettings(topic string) (own []string) {
	resources := []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic}}
	described := callKafka[*kmsg.DescribeConfigsResponse](k, &kmsg.DescribeConfigsRequest{Resources: resources}).Resources[0]
	k.requireSuccess(described.ErrorCode)
	for _, c := range described.Configs {
		if c.Source == kmsg.ConfigSourceDynamicTopicConfig {
			own = append(own, c.Name+"="+*c.Value)
		}
	}
	return own
}

// joinClassic makes a static member the only one of a group. Such a member joins without a second round.
func (k kafkaCaller) joinClassic(group, topic string) sampleGroup {
	const timeout = int32(30 * time.Minute / time.Millisecond)
	subscription := kmsg.ConsumerMemberMetadata{Topics: []string{topic}}
	joined := callKafka[*kmsg.JoinGroupResponse](k, &kmsg.JoinGroupRequest{
		Group: group, InstanceID: new("instance"), SessionTimeoutMillis: timeout, RebalanceTimeoutMillis: timeout, ProtocolType: "consumer",
		Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: subscription.AppendTo(nil)}},
	})
	k.requireSuccess(joined.ErrorCode)
	assignment := kmsg.ConsumerMemberAssignment{Topics: []kmsg.ConsumerMemberAssignmentTopic{{Topic: topic, Partitions: []int32{0, 1, 2}}}}
	synced := callKafka[*kmsg.SyncGroupResponse](k, &kmsg.SyncGroupRequest{
		Group: group, Generation: joined.Generation, MemberID: joined.MemberID, InstanceID: new("instance"),
		GroupAssignment: []kmsg.SyncGroupRequestGroupAssignment{{MemberID: joined.MemberID, MemberAssignment: assignment.AppendTo(nil)}},
	})
	k.requireSuccess(synced.ErrorCode)
	return sampleGroup{ID: group, Member: joined.MemberID, Generation: joined.Generation}
}

func (k kafkaCaller) joinConsumer(group, topic string) sampleGroup {
	joined := callKafka[*kmsg.ConsumerGroupHeartbeatResponse](k, &kmsg.ConsumerGroupHeartbeatRequest{
		Group: group, MemberID: "member", RebalanceTimeoutMillis: 300_000, SubscribedTopicNames: []string{topic},
		Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{},
	})
	k.requireSuccess(joined.ErrorCode)
	return sampleGroup{ID: group, Member: *joined.MemberID, Generation: joined.MemberEpoch}
}

// commit commits the same offset in each partition, as the group's member.
func (k kafkaCaller) commit(topic string, g sampleGroup, offset int64) {
	committed := kmsg.OffsetCommitRequestTopic{Topic: topic}
	for partition := range int32(sampleKafkaPartitions) {
		committed.Partitions = append(committed.Partitions, kmsg.OffsetCommitRequestTopicPartition{
			Partition: partition, Offset: offset, LeaderEpoch: -1, Metadata: new(fmt.Sprint("of partition ", partition)),
		})
	}
	req := &kmsg.OffsetCommitRequest{Group: g.ID, MemberID: g.Member, Generation: g.Generation, Topics: []kmsg.OffsetCommitRequestTopic{committed}}
	for _, result := range callKafka[*kmsg.OffsetCommitResponse](k, req).Topics[0].Partitions {
		k.requireSuccess(result.ErrorCode)
	}
}

func (k kafkaCaller) commits(topic, group string) (all []string) {
	fetched := callKafka[*kmsg.OffsetFetchResponse](k, &kmsg.OffsetFetchRequest{Groups: []kmsg.OffsetFetchRequestGroup{{
		Group: group, MemberEpoch: -1, Topics: []kmsg.OffsetFetchRequestGroupTopic{{Topic: topic, Partitions: []int32{0, 1, 2}}},
	}}}).Groups[0]
	k.requireSuccess(fetched.ErrorCode)
	for _, p := range fetched.Topics[0].Partitions {
		k.requireSuccess(p.ErrorCode)
		all = append(all, fmt.Sprint(p.Offset, " ", *p.Metadata))
	}
	return all
}

// requireKafkaContents requires the settings of Kafka's topics, and the offsets of their groups.
func (s *sample) requireKafkaContents(w *world) {
	k := w.newKafkaCaller()
	for _, t := range s.Kafka {
		require.Equal(w.t, t.Settings, k.ownSettings(t.Name))
		for _, g := range t.Groups {
			require.Equal(w.t, g.Commits, k.commits(t.Name, g.ID), g.ID)
		}
	}
}

// requireKafkaMembers requires that members still own their partitions. startedAt is a time before the node's start.
func (s *sample) requireKafkaMembers(w *world, startedAt time.Time) {
	for _, t := range s.Kafka {
		for _, g := range t.Groups {
			g.requireMember(w, startedAt)
		}
	}
}

// requireMember returns false if the member's session may have ended.
func (g sampleGroup) requireMember(w *world, startedAt time.Time) (isChecked bool) {
	described, err := w.clientOf(w.proxy).DescribeGroup(w.ctx, g.ID)
	require.NoError(w.t, err)
	if described.GetGroup().GetType() == "consumer" && time.Since(startedAt) > consumerSession {
		w.t.Logf("it is too late to check the member of %s", g.ID)
		return false
	}
	require.Len(w.t, described.GetMembers(), 1, g.ID)
	require.Equal(w.t, g.Member, described.GetMembers()[0].GetId())
	require.EqualValues(w.t, sampleKafkaPartitions, described.GetMembers()[0].GetPartitionCount(), g.ID)
	return true
}

// requireKafkaSessions is requireKafkaMembers that also commits the offset 1 as each member. It requires that a producer's
// retry appends nothing.
func (s *sample) requireKafkaSessions(w *world, startedAt time.Time) {
	k := w.newKafkaCaller()
	for _, t := range s.Kafka {
		for _, g := range t.Groups {
			if g.requireMember(w, startedAt) {
				k.commit(t.Name, g, 1) // it needs the stored generation
			}
		}
		if time.Since(t.ProducedAt) < producerMemory {
			repeated := k.produce(t.Name, 1, t.idempotentBatch())
			k.requireSuccess(repeated.ErrorCode)
			require.Zero(w.t, repeated.BaseOffset)
		}
	}
}
