package kafka_test

import (
	"strings"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// topicAdmin makes one call about topics at a time. A setting is name=value, or a bare name for null.
type topicAdmin struct{ *rawConn }

// is requires an error code. nil stands for success.
func (a topicAdmin) is(want error, code int16) {
	a.t.Helper()
	require.Equal(a.t, want, kerr.ErrorForCode(code))
}

func (a topicAdmin) metadata(canCreate bool, names ...string) *kmsg.MetadataResponse {
	req := &kmsg.MetadataRequest{Version: 12, AllowAutoTopicCreation: canCreate}
	for _, name := range names {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}
	return ask[*kmsg.MetadataResponse](a.rawConn, req)
}

func (a topicAdmin) find(name string) kmsg.MetadataResponseTopic {
	return a.metadata(false, name).Topics[0]
}

func (a topicAdmin) findOrCreate(name string) int16 {
	return a.metadata(true, name).Topics[0].ErrorCode
}

func (a topicAdmin) findID(id [16]byte) kmsg.MetadataResponseTopic {
	return ask[*kmsg.MetadataResponse](a.rawConn, &kmsg.MetadataRequest{Version: 12, Topics: []kmsg.MetadataRequestTopic{{TopicID: id}}}).Topics[0]
}

func (a topicAdmin) list() (names []string) {
	for _, t := range a.metadata(false).Topics {
		names = append(names, *t.Topic)
	}
	return names
}

func topicToCreate(name string, partitions int32, settings ...string) kmsg.CreateTopicsRequestTopic {
	t := kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: partitions, ReplicationFactor: 3}
	for _, setting := range settings {
		key, value, hasValue := strings.Cut(setting, "=")
		c := kmsg.CreateTopicsRequestTopicConfig{Name: key}
		if hasValue {
			c.Value = &value
		}
		t.Configs = append(t.Configs, c)
	}
	return t
}

func (a topicAdmin) createAll(validateOnly bool, topics ...kmsg.CreateTopicsRequestTopic) []kmsg.CreateTopicsResponseTopic {
	return ask[*kmsg.CreateTopicsResponse](a.rawConn, &kmsg.CreateTopicsRequest{Version: 7, ValidateOnly: validateOnly, Topics: topics}).Topics
}

func (a topicAdmin) create(name string, partitions int32, settings ...string) int16 {
	return a.createAll(false, topicToCreate(name, partitions, settings...))[0].ErrorCode
}

// topicEdits deletes the settings that are null.
func topicEdits(name string, settings ...string) *kmsg.IncrementalAlterConfigsRequest {
	resource := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: name}
	for _, c := range topicToCreate(name, 1, settings...).Configs {
		edit := kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: c.Name, Value: c.Value}
		if c.Value == nil {
			edit.Op = kmsg.IncrementalAlterConfigOpDelete
		}
		resource.Configs = append(resource.Configs, edit)
	}
	return &kmsg.IncrementalAlterConfigsRequest{Version: 1, Resources: []kmsg.IncrementalAlterConfigsRequestResource{resource}}
}

func (a topicAdmin) alter(name string, settings ...string) int16 {
	return ask[*kmsg.IncrementalAlterConfigsResponse](a.rawConn, topicEdits(name, settings...)).Resources[0].ErrorCode
}

func (a topicAdmin) describe(kind kmsg.ConfigResourceType, name string, keys ...string) kmsg.DescribeConfigsResponseResource {
	resources := []kmsg.DescribeConfigsRequestResource{{ResourceType: kind, ResourceName: name, ConfigNames: keys}}
	return ask[*kmsg.DescribeConfigsResponse](a.rawConn, &kmsg.DescribeConfigsRequest{Version: 4, Resources: resources}).Resources[0]
}

func (a topicAdmin) ownSettings(name string) (own []string) {
	all := a.describe(kmsg.ConfigResourceTypeTopic, name).Configs
	require.Len(a.t, all, 37)
	for _, c := range all {
		if c.Source == kmsg.ConfigSourceDynamicTopicConfig {
			own = append(own, c.Name+"="+*c.Value)
		}
	}
	return own
}

func (a topicAdmin) grow(name string, count int32) int16 {
	topics := []kmsg.CreatePartitionsRequestTopic{{Topic: name, Count: count}}
	return ask[*kmsg.CreatePartitionsResponse](a.rawConn, &kmsg.CreatePartitionsRequest{Version: 3, Topics: topics}).Topics[0].ErrorCode
}

func (a topicAdmin) trim(name string, partition int32, before int64) kmsg.DeleteRecordsResponseTopicPartition {
	topics := []kmsg.DeleteRecordsRequestTopic{{Topic: name, Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Partition: partition, Offset: before}}}}
	return ask[*kmsg.DeleteRecordsResponse](a.rawConn, &kmsg.DeleteRecordsRequest{Version: 2, Topics: topics}).Topics[0].Partitions[0]
}

func (a topicAdmin) delete(name string) int16 {
	return ask[*kmsg.DeleteTopicsResponse](a.rawConn, &kmsg.DeleteTopicsRequest{Version: 5, TopicNames: []string{name}}).Topics[0].ErrorCode
}
