package kafka

import (
	"cmp"
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
)

func (r *request) createPartitions(ctx context.Context, req *kmsg.CreatePartitionsRequest) (response, error) {
	if err := r.reserveTopicChanges(ctx, len(req.Topics), topicChangeBytes); err != nil {
		return nil, err
	}
	topics, repeated := distinctTopicItems(req.Topics, func(t kmsg.CreatePartitionsRequestTopic) string { return t.Topic })
	changes := make([]topicChange, len(topics))
	for i, t := range topics {
		grow := &nodev1.ChangeTopicsRequest_Grow{Partitions: t.Count}
		if len(t.Assignment) > 0 {
			grow.Assignments = new(int32(len(t.Assignment)))
		}
		c := &changes[i]
		c.req = &nodev1.ChangeTopicsRequest{Topic: t.Topic, ValidateOnly: req.ValidateOnly, Change: &nodev1.ChangeTopicsRequest_Grow_{Grow: grow}}
		c.err = cmp.Or(repeated[t.Topic], checkExistingTopicName(t.Topic))
		for _, a := range t.Assignment {
			c.err = cmp.Or(c.err, checkReplicas(a.Replicas))
		}
	}
	r.changeTopics(ctx, changes)

	resp := kmsg.NewPtrCreatePartitionsResponse()
	for _, c := range changes {
		t := kmsg.CreatePartitionsResponseTopic{Topic: c.req.GetTopic()}
		t.ErrorCode, t.ErrorMessage = r.outcome(c.err, t.Topic)
		resp.Topics = append(resp.Topics, t)
	}
	return resp, nil
}
