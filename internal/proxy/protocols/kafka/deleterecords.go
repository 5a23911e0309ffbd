package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
)

// trimTarget is a partition of a DeleteRecords request.
type trimTarget struct {
	topic     string
	partition int32
}

func (r *request) deleteRecords(ctx context.Context, req *kmsg.DeleteRecordsRequest) (response, error) {
	count := 0
	for _, t := range req.Topics {
		count += max(len(t.Partitions), 1)
	}
	if err := r.reserveTopicChanges(ctx, count, topicChangeBytes); err != nil {
		return nil, err
	}
	var changes []topicChange
	indexes := make(map[trimTarget]int)
	for _, t := range req.Topics {
		invalid := checkExistingTopicName(t.Topic)
		for _, p := range t.Partitions {
			target := trimTarget{t.Topic, p.Partition}
			if i, ok := indexes[target]; ok {
				changes[i].req.GetTrim().Before = p.Offset // Kafka deletes only up to the last offset
				continue
			}
			indexes[target] = len(changes)
			trim := &nodev1.ChangeTopicsRequest_Trim_{Trim: &nodev1.ChangeTopicsRequest_Trim{Partition: p.Partition, Before: p.Offset}}
			changes = append(changes, topicChange{req: &nodev1.ChangeTopicsRequest{Topic: t.Topic, Change: trim}, err: invalid})
		}
	}
	r.changeTopics(ctx, changes)

	resp := kmsg.NewPtrDeleteRecordsResponse()
	for _, t := range req.Topics {
		topic := kmsg.DeleteRecordsResponseTopic{Topic: t.Topic}
		for _, p := range t.Partitions {
			c := changes[indexes[trimTarget{t.Topic, p.Partition}]]
			trimmed := kmsg.DeleteRecordsResponseTopicPartition{Partition: p.Partition, LowWatermark: -1, ErrorCode: r.code(c.err, t.Topic)}
			if c.err == nil {
				trimmed.LowWatermark = c.resp.GetOffset()
			}
			topic.Partitions = append(topic.Partitions, trimmed)
		}
		resp.Topics = append(resp.Topics, topic)
	}
	return resp, nil
}
