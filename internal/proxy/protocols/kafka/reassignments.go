package kafka

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/internal/wire/kafkaerr"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
)

// A reassignment moves no data. It only changes the replication factor that a topic shows. If a broker lacks these two APIs,
// Terraform's provider changes a factor by deleting the topic and creating it again.

// factorSetting is kafkaconf.FactorSetting. The proxy links no package of the replica.
const factorSetting = "logd.replication.factor"

type reassignedTopic = kmsg.AlterPartitionAssignmentsRequestTopic

// listPartitionReassignments lists nothing, since a reassignment is complete when it returns.
func (r *request) listPartitionReassignments(context.Context, *kmsg.ListPartitionReassignmentsRequest) (response, error) {
	return kmsg.NewPtrListPartitionReassignmentsResponse(), nil
}

// alterPartitionReassignments gives each topic the factor of its named partitions. They all get the same outcome.
func (r *request) alterPartitionReassignments(ctx context.Context, req *kmsg.AlterPartitionAssignmentsRequest) (response, error) {
	items := len(req.Topics)
	for _, t := range req.Topics {
		items += len(t.Partitions)
	}
	if err := r.reserveTopicChanges(ctx, items, topicChangeBytes); err != nil {
		return nil, fmt.Errorf("reassign partitions: %w", err)
	}
	topics, repeated := distinctTopicItems(req.Topics, func(t reassignedTopic) string { return t.Topic })
	topics = slices.DeleteFunc(topics, func(t reassignedTopic) bool { return len(t.Partitions) == 0 })
	changes := make([]topicChange, len(topics))
	for i, t := range topics {
		configure, err := factorChange(&t)
		changes[i] = topicChange{
			req: &nodev1.ChangeTopicsRequest{Topic: t.Topic, ValidateOnly: true, Change: &nodev1.ChangeTopicsRequest_Configure_{Configure: configure}},
			err: cmp.Or(repeated[t.Topic], checkExistingTopicName(t.Topic), err),
		}
	}
	// The validation tells which partitions exist.
	r.changeTopics(ctx, changes)
	for i := range changes {
		c := &changes[i]
		c.err = cmp.Or(c.err, checkReassignedPartitions(&topics[i], c.resp.GetTopic()))
		c.req.ValidateOnly = false
		c.req.TopicId = c.resp.GetTopic().GetId()
	}
	r.changeTopics(ctx, changes)

	resp := kmsg.NewPtrAlterPartitionAssignmentsResponse()
	for i, t := range topics {
		code, message := r.outcome(changes[i].err, t.Topic)
		outcome := kmsg.AlterPartitionAssignmentsResponseTopic{Topic: t.Topic}
		for _, p := range t.Partitions {
			outcome.Partitions = append(outcome.Partitions,
				kmsg.AlterPartitionAssignmentsResponseTopicPartition{Partition: p.Partition, ErrorCode: code, ErrorMessage: message})
		}
		resp.Topics = append(resp.Topics, outcome)
	}
	return resp, nil
}

// factorChange returns the change that a topic's reassignment stands for.
func factorChange(t *reassignedTopic) (_ *nodev1.ChangeTopicsRequest_Configure, err error) {
	factor := 0
	for _, p := range t.Partitions {
		if p.Replicas == nil {
			return nil, kafkaerr.New(kerr.NoReassignmentInProgress, "there is nothing to cancel, since a reassignment is complete when it returns")
		}
		factor, err = assignedFactor(p.Replicas, factor)
		if err != nil {
			return nil, err
		}
	}
	edit := &nodev1.KafkaSettingEdit{Op: int32(kmsg.IncrementalAlterConfigOpSet), Name: factorSetting, Value: strconv.Itoa(factor)}
	return &nodev1.ChangeTopicsRequest_Configure{Edits: []*nodev1.KafkaSettingEdit{edit}}, nil
}

func checkReassignedPartitions(t *reassignedTopic, found *topicDescription) error {
	for _, p := range t.Partitions {
		if p.Partition < 0 || p.Partition >= int32(found.GetPartitions()) {
			return kafkaerr.New(kerr.UnknownTopicOrPartition, "the topic has %d partitions, and so no partition %d", found.GetPartitions(), p.Partition)
		}
	}
	return nil
}
