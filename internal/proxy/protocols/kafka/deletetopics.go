package kafka

import (
	"cmp"
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
)

func (r *request) deleteTopics(ctx context.Context, req *kmsg.DeleteTopicsRequest) (response, error) {
	if err := r.reserveTopicChanges(ctx, len(req.TopicNames), topicChangeBytes); err != nil {
		return nil, err
	}
	names, repeated := distinctTopicItems(req.TopicNames, func(name string) string { return name })
	changes := make([]topicChange, len(names))
	for i, name := range names {
		changes[i] = topicChange{
			req: &nodev1.ChangeTopicsRequest{Topic: name, Change: &nodev1.ChangeTopicsRequest_Delete_{Delete: new(nodev1.ChangeTopicsRequest_Delete)}},
			err: cmp.Or(repeated[name], checkExistingTopicName(name)),
		}
	}
	r.changeTopics(ctx, changes)

	resp := kmsg.NewPtrDeleteTopicsResponse()
	for i, c := range changes {
		t := kmsg.DeleteTopicsResponseTopic{Topic: &names[i]}
		t.ErrorCode, t.ErrorMessage = r.outcome(c.err, names[i])
		resp.Topics = append(resp.Topics, t)
	}
	return resp, nil
}
