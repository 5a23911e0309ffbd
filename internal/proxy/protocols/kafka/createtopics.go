package kafka

import (
	"cmp"
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/internal/wire/kafkaerr"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
)

func (r *request) createTopics(ctx context.Context, req *kmsg.CreateTopicsRequest) (response, error) {
	if err := r.reserveTopicChanges(ctx, len(req.Topics), topicDetailBytes); err != nil {
		return nil, err
	}
	topics, repeated := distinctTopicItems(req.Topics, func(t kmsg.CreateTopicsRequestTopic) string { return t.Topic })
	changes := make([]topicChange, len(topics))
	for i, t := range topics {
		create, err := createChange(&t, r.defaultPartitionsOf(t.Topic))
		changes[i] = topicChange{
			req: &nodev1.ChangeTopicsRequest{Topic: t.Topic, ValidateOnly: req.ValidateOnly, Change: &nodev1.ChangeTopicsRequest_Create_{Create: create}},
			err: cmp.Or(repeated[t.Topic], checkTopicName(t.Topic), err),
		}
	}
	r.changeTopics(ctx, changes)

	ids := topicIDsOf(r.Relay.Tables.Load().ClusterID)
	resp := kmsg.NewPtrCreateTopicsResponse()
	for _, c := range changes {
		created := c.resp.GetTopic()
		t := kmsg.NewCreateTopicsResponseTopic()
		t.Topic = c.req.GetTopic()
		t.ErrorCode, t.ErrorMessage = r.outcome(c.err, t.Topic)
		t.Configs = make([]kmsg.CreateTopicsResponseTopicConfig, len(created.GetSettings())) // clients fail on null
		for i, s := range created.GetSettings() {
			t.Configs[i] = kmsg.CreateTopicsResponseTopicConfig{Name: s.GetName(), Value: &s.Value, Source: int8(configSource(s))}
		}
		if c.err == nil {
			t.TopicID = ids.toKafka(created.GetId())
			t.NumPartitions = int32(created.GetPartitions())
			t.ReplicationFactor = int16(shownReplicas(created))
		}
		resp.Topics = append(resp.Topics, t)
	}
	return resp, nil
}

func createChange(t *kmsg.CreateTopicsRequestTopic, defaultCount int32) (*nodev1.ChangeTopicsRequest_Create, error) {
	count, err := createCount(t, defaultCount)
	factor, invalidFactor := createFactor(t)
	if err := cmp.Or(err, invalidFactor, checkConfigCount(len(t.Configs))); err != nil {
		return nil, err
	}
	for _, c := range t.Configs {
		if c.Value == nil {
			return nil, kafkaerr.New(kerr.InvalidConfig, "%.100q is null; give a value, or omit it", c.Name)
		}
	}
	create := &nodev1.ChangeTopicsRequest_Create{Partitions: count, ReplicationFactor: uint32(factor)}
	configs := slices.Clone(t.Configs)
	slices.Reverse(configs) // the last value of a name counts
	configs, _ = distinctTopicItems(configs, func(c kmsg.CreateTopicsRequestTopicConfig) string { return c.Name })
	for _, c := range configs {
		edit, err := configEdit(kmsg.IncrementalAlterConfigOpSet, c.Name, *c.Value)
		if err != nil {
			return nil, err
		}
		create.Settings = append(create.Settings, edit)
	}
	return create, nil
}

// createCount returns how many partitions a client asks for.
func createCount(t *kmsg.CreateTopicsRequestTopic, defaultCount int32) (int32, error) {
	assigned := len(t.ReplicaAssignment)
	switch {
	case assigned > 0 && (t.NumPartitions != -1 || t.ReplicationFactor != -1):
		return 0, kafkaerr.New(kerr.InvalidRequest, "with assignments, the count of partitions and the replication factor must be -1")
	case t.ReplicationFactor == 0 || t.ReplicationFactor < -1:
		return 0, kafkaerr.New(kerr.InvalidReplicationFactor, "the replication factor must be positive or -1, not %d", t.ReplicationFactor)
	case t.NumPartitions != -1:
		return t.NumPartitions, nil
	case assigned == 0:
		return defaultCount, nil
	}
	isSeen := make([]bool, assigned)
	for _, a := range t.ReplicaAssignment {
		if a.Partition < 0 || int(a.Partition) >= assigned || isSeen[a.Partition] {
			return 0, kafkaerr.New(kerr.InvalidReplicaAssignment, "the assignments must name each partition from 0 to %d once", assigned-1)
		}
		isSeen[a.Partition] = true
	}
	return int32(assigned), nil
}

// createFactor returns the replication factor that a client gives, or 0 for the default.
func createFactor(t *kmsg.CreateTopicsRequestTopic) (factor int, err error) {
	for _, a := range t.ReplicaAssignment {
		factor, err = assignedFactor(a.Replicas, factor)
		if err != nil {
			return 0, err
		}
	}
	return max(factor, int(t.ReplicationFactor)), nil
}
