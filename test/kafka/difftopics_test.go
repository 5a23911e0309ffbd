package kafka_test

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/internal/testutil/kafkabatch"
)

func (d *differ) scratchTopic() string { return d.prefix + "scratch" }

func (d *differ) topicNames() []string {
	return []string{d.prefix + "t0", d.prefix + "t1", d.prefix + "T_2.x", d.prefix + strings.Repeat("l", 249-len(d.prefix))}
}

func (d *differ) anyTopic() string {
	return mostly(d, oneOf(d, d.topicNames()...), d.prefix+"invalid name", d.prefix+"invalid:1", d.prefix+"invalid"+strings.Repeat("l", 229))
}

// topic mostly returns one that exists.
func (d *differ) topic() string {
	if len(d.topics) == 0 || d.oneIn(5) {
		return d.anyTopic()
	}
	return oneOf(d, slices.Sorted(maps.Keys(d.topics))...)
}

func (d *differ) someTopics() []string {
	return slices.Compact([]string{d.topic(), d.topic()}[:oneOf(d, 1, 1, 2)])
}

func (d *differ) somePartitions(topic string) []int32 {
	count := int32(max(len(d.topics[topic]), 1))
	return slices.Compact([]int32{mostly(d, oneOf(d, 0, d.Int32N(count)), -1, count, 5000), d.Int32N(count)}[:oneOf(d, 1, 1, 2)])
}

func (s *diffSide) setting(topic, name string) string {
	shown := s.ask(&kmsg.DescribeConfigsRequest{Version: 4, Resources: []kmsg.DescribeConfigsRequestResource{
		{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic, ConfigNames: []string{name}},
	}}).(*kmsg.DescribeConfigsResponse).Resources[0].Configs
	if len(shown) == 0 {
		return ""
	}
	return *shown[0].Value
}

// settle waits until Kafka's broker has applied what its controller has confirmed, and then compares the topics.
// The broker applies changes in order, but shows each one before it is complete. So this awaits two further ones.
func (d *differ) settle() {
	for i := range 2 {
		mark := strconv.Itoa(2*len(d.history) + i)
		d.kafka.ask(topicEdits(d.scratchTopic(), "file.delete.delay.ms="+mark))
		d.await("Kafka's broker", func() bool { return d.kafka.setting(d.scratchTopic(), "file.delete.delay.ms") == mark })
	}
	req := &kmsg.MetadataRequest{Version: 12}
	for _, name := range d.topicNames() {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}
	for _, topic := range d.call(req).(*kmsg.MetadataResponse).Topics {
		name := *topic.Topic
		if topic.ErrorCode != 0 {
			delete(d.topics, name)
			continue
		}
		d.topics[name] = append(d.topics[name], make([]diffPartition, len(topic.Partitions)-len(d.topics[name]))...)
	}
}

// withTopic runs a scenario in a new topic, which no other step uses. Each setting is name=value.
func (d *differ) withTopic(name string, partitions int32, settings []string, scenario func(topic string)) {
	topic := topicToCreate(d.prefix+name, partitions, settings...)
	topic.ReplicationFactor = 1
	created := d.call(&kmsg.CreateTopicsRequest{Version: 7, TimeoutMillis: diffTimeout, Topics: []kmsg.CreateTopicsRequestTopic{topic}})
	if created.(*kmsg.CreateTopicsResponse).Topics[0].ErrorCode != 0 {
		d.fail("both sides refuse the topic")
	}
	d.settle()
	d.call(&kmsg.MetadataRequest{Version: 12, Topics: []kmsg.MetadataRequestTopic{{Topic: &topic.Topic}}}) // each side notes its id
	scenario(topic.Topic)
	d.call(&kmsg.DeleteTopicsRequest{Version: 5, TimeoutMillis: diffTimeout, TopicNames: []string{topic.Topic}})
	d.settle()
}

// configure sets each name=value, and deletes each bare name.
func (d *differ) configure(topic string, settings ...string) {
	if d.call(topicEdits(topic, settings...)).(*kmsg.IncrementalAlterConfigsResponse).Resources[0].ErrorCode != 0 {
		d.fail("both sides refuse the settings")
	}
	d.settle()
}

// recreatedTopic fetches by each kind of id before a topic's deletion, after it, and once the name has a new topic.
func (d *differ) recreatedTopic() {
	fetchByEachID := func(topic string) {
		req := diffFetch(topic, 1, 0, 1)
		d.call(req)
		req.Topics[0].TopicID = diffByFormerID
		d.call(req)
		req.Topics[0].TopicID = [16]byte{}
		d.call(req, "zero id")
	}
	for _, value := range []string{"old", "new"} {
		d.withTopic("recreated", 1, nil, func(topic string) {
			d.call(kafkabatch.Request(topic, kafkabatch.Of(value, value)))
			fetchByEachID(topic)
		})
		fetchByEachID(d.prefix + "recreated")
	}
}

// offsetsTopic asks for the topic in which Kafka keeps the commits. No call may create it in logd.
func (d *differ) offsetsTopic() {
	const name = "__consumer_offsets"
	find := &kmsg.MetadataRequest{Version: 12, AllowAutoTopicCreation: true, Topics: []kmsg.MetadataRequestTopic{{Topic: new(name)}}}
	d.call(find)
	d.call(&kmsg.CreateTopicsRequest{Version: 7, TimeoutMillis: diffTimeout, Topics: []kmsg.CreateTopicsRequestTopic{topicToCreate(name, 1)}})
	d.call(kafkabatch.Request(name, kafkabatch.Of("v")))
	if d.logd.ask(find).(*kmsg.MetadataResponse).Topics[0].ErrorCode == 0 {
		d.fail("logd has created " + name)
	}
}

func (d *differ) metadata() {
	req := &kmsg.MetadataRequest{Version: d.version(kmsg.Metadata), AllowAutoTopicCreation: d.oneIn(3), IncludeTopicAuthorizedOperations: d.oneIn(8)}
	if d.oneIn(6) {
		req.Version = 12
		req.Topics = []kmsg.MetadataRequestTopic{{Topic: new(d.anyTopic()), TopicID: diffByID}}
		d.call(req)
		return
	}
	req.Topics = oneOf(d, nil, []kmsg.MetadataRequestTopic{})
	for range mostly(d, 1+d.IntN(2), 0) {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: new(d.anyTopic())})
	}
	if req.Version >= 4 && !req.AllowAutoTopicCreation {
		d.call(req)
		return
	}
	// Kafka creates topics in the background, and its clients ask again.
	d.await("Kafka's new topics", func() bool {
		return !slices.ContainsFunc(d.kafka.ask(req).(*kmsg.MetadataResponse).Topics, func(t kmsg.MetadataResponseTopic) bool {
			return kerr.IsRetriable(kerr.ErrorForCode(t.ErrorCode))
		})
	})
	d.call(req)
	d.settle()
}

// setting returns none that would delete records during the test, since the sides choose different moments for that.
func (d *differ) setting() (name string, value *string) {
	choices := oneOf(d, [][]string{
		{"cleanup.policy", "compact", "delete"},
		{"cleanup.policy", "delete", "compact,delete", "delete, compact", "Compact"},
		{"retention.ms", "-1", "3000000000001", " 3000000000000 ", "-2"},
		{"retention.bytes", "-1", "1000000000", "+2000000000"},
		{"delete.retention.ms", "3600001", "86400000", "-1"},
		{"min.compaction.lag.ms", "0", "1500", "3000000000001"},
		{"max.compaction.lag.ms", "3000000000000", "9223372036854775807"},
		{"segment.bytes", "52428800", "1048576", "1000", "3000000000"},
		{"min.cleanable.dirty.ratio", "0.01", "1", ".50", "2"},
		{"compression.type", "producer", "gzip", "uncompressed", "none"},
		{"unclean.leader.election.enable", "true", "FALSE"},
		{"message.timestamp.type", "CreateTime"},
		{"max.message.bytes", "2000000"},
		{"min.insync.replicas", "1", "2", "0"},
	}...)
	return mostly(d, choices[0], choices[0], "no.such.setting"), mostly(d, new(oneOf(d, choices[1:]...)), new("7d"), nil)
}

func (d *differ) createTopics() {
	req := &kmsg.CreateTopicsRequest{Version: d.version(kmsg.CreateTopics), TimeoutMillis: diffTimeout, ValidateOnly: d.oneIn(3)}
	for range oneOf(d, 1, 1, 2) {
		topic := kmsg.CreateTopicsRequestTopic{
			Topic: d.anyTopic(), NumPartitions: mostly(d, oneOf[int32](d, -1, 1, 2, 3), 0, -2), ReplicationFactor: mostly(d, oneOf[int16](d, -1, 1), 0),
		}
		if d.oneIn(8) {
			topic.NumPartitions = -1
			topic.ReplicaAssignment = []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Partition: mostly[int32](d, 0, 1), Replicas: []int32{mostly[int32](d, 1, 2)}}}
		}
		for range d.IntN(3) {
			name, value := d.setting()
			topic.Configs = append(topic.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: value})
		}
		req.Topics = append(req.Topics, topic)
	}
	d.call(req, "validate "+strconv.FormatBool(req.ValidateOnly))
	d.settle()
}

func (d *differ) createPartitions() {
	req := &kmsg.CreatePartitionsRequest{Version: d.version(kmsg.CreatePartitions), TimeoutMillis: diffTimeout, ValidateOnly: d.oneIn(4)}
	for range oneOf(d, 1, 1, 2) {
		topic := kmsg.CreatePartitionsRequestTopic{Topic: d.topic(), Count: d.Int32N(5)}
		if d.oneIn(4) {
			topic.Assignment = []kmsg.CreatePartitionsRequestTopicAssignment{{Replicas: []int32{mostly[int32](d, 1, 2)}}}
		}
		req.Topics = append(req.Topics, topic)
	}
	d.call(req)
	d.settle()
}

// reassign gives one partition the replica that it has or a missing one, or cancels its reassignment.
func (d *differ) reassign() {
	partition := kmsg.AlterPartitionAssignmentsRequestTopicPartition{Partition: mostly[int32](d, 0, 9), Replicas: []int32{1}}
	topic := d.topic()
	if int(partition.Partition) < len(d.topics[topic]) { // with two mistakes, each side may name another
		partition.Replicas = oneOf(d, []int32{1}, []int32{2}, []int32{}, nil)
	}
	topics := []kmsg.AlterPartitionAssignmentsRequestTopic{{Topic: topic, Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{partition}}}
	d.call(&kmsg.AlterPartitionAssignmentsRequest{TimeoutMillis: diffTimeout, Topics: topics})
	d.call(&kmsg.ListPartitionReassignmentsRequest{TimeoutMillis: diffTimeout})
}

func (d *differ) deleteTopics() {
	names := []string{d.anyTopic(), d.anyTopic()}[:oneOf(d, 1, 2)]
	d.call(&kmsg.DeleteTopicsRequest{Version: d.version(kmsg.DeleteTopics), TimeoutMillis: diffTimeout, TopicNames: names})
	d.settle()
}

func (d *differ) describeConfigs() {
	req := &kmsg.DescribeConfigsRequest{Version: d.version(kmsg.DescribeConfigs), IncludeSynonyms: d.oneIn(8), IncludeDocumentation: d.oneIn(8)}
	for _, topic := range d.someTopics() {
		name, _ := d.setting()
		req.Resources = append(req.Resources, kmsg.DescribeConfigsRequestResource{
			ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic, ConfigNames: oneOf(d, nil, nil, []string{}, []string{name}),
		})
	}
	d.call(req)
}

func (d *differ) alterConfigs() {
	req := &kmsg.AlterConfigsRequest{Version: d.version(kmsg.AlterConfigs), ValidateOnly: d.oneIn(5)}
	for _, topic := range d.someTopics() {
		resource := kmsg.AlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic}
		for range d.IntN(3) {
			name, value := d.setting()
			resource.Configs = append(resource.Configs, kmsg.AlterConfigsRequestResourceConfig{Name: name, Value: value})
		}
		req.Resources = append(req.Resources, resource)
	}
	d.call(req)
	d.settle()
}

func (d *differ) incrementalAlterConfigs() {
	req := &kmsg.IncrementalAlterConfigsRequest{Version: d.version(kmsg.IncrementalAlterConfigs), ValidateOnly: d.oneIn(5)}
	for range mostly(d, 1, 2) {
		resource := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: d.topic()}
		for range oneOf(d, 1, 1, 2) {
			var edit kmsg.IncrementalAlterConfigsRequestResourceConfig
			edit.Name, edit.Value = d.setting()
			edit.Op = mostly(d, oneOf(d, kmsg.IncrementalAlterConfigOpSet, kmsg.IncrementalAlterConfigOpSet, kmsg.IncrementalAlterConfigOpDelete),
				kmsg.IncrementalAlterConfigOpAppend)
			if d.oneIn(8) {
				edit.Name = "leader.replication.throttled.replicas"
				edit.Value = new(oneOf(d, "0:1", "1:1", "0:1,2:1"))
				edit.Op = oneOf(d, kmsg.IncrementalAlterConfigOpAppend, kmsg.IncrementalAlterConfigOpSubtract)
			}
			resource.Configs = append(resource.Configs, edit)
		}
		req.Resources = append(req.Resources, resource)
	}
	d.call(req)
	d.settle()
}

func (d *differ) describeLogDirs() {
	req := &kmsg.DescribeLogDirsRequest{Version: d.version(kmsg.DescribeLogDirs)}
	for _, name := range d.someTopics() {
		req.Topics = append(req.Topics, kmsg.DescribeLogDirsRequestTopic{Topic: name, Partitions: d.somePartitions(name)})
	}
	d.call(req)
}

// describeBroker sends the calls whose responses never change.
func (d *differ) describeBroker() {
	d.call(&kmsg.ApiVersionsRequest{Version: d.version(kmsg.ApiVersions), ClientSoftwareName: "test", ClientSoftwareVersion: "1"})
	d.call(&kmsg.DescribeClusterRequest{Version: d.version(kmsg.DescribeCluster), IncludeClusterAuthorizedOperations: d.oneIn(2)})
	d.call(&kmsg.DescribeACLsRequest{
		Version: d.version(kmsg.DescribeACLs), ResourceType: kmsg.ACLResourceTypeAny, ResourcePatternType: kmsg.ACLResourcePatternTypeAny,
		Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny,
	})
	d.call(&kmsg.DescribeConfigsRequest{Version: d.version(kmsg.DescribeConfigs), Resources: []kmsg.DescribeConfigsRequestResource{
		{ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: oneOf(d, "1", "2", "")},
	}}, "broker")
	d.call(&kmsg.SASLHandshakeRequest{Version: d.version(kmsg.SASLHandshake), Mechanism: "PLAIN"})
	d.call(&kmsg.SASLAuthenticateRequest{Version: d.version(kmsg.SASLAuthenticate)})
}
