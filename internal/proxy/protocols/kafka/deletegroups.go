package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/internal/proxy/calls/leader"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
)

func (r *request) deleteGroups(ctx context.Context, req *kmsg.DeleteGroupsRequest) (response, error) {
	// Without a leader, each group would otherwise wait for its own hold timeout.
	ctx, cancel := r.Relay.Bounded(ctx)
	defer cancel()
	resp := kmsg.NewPtrDeleteGroupsResponse()
	isDone := make(map[string]bool)
	for _, group := range req.Groups {
		if isDone[group] {
			continue
		}
		isDone[group] = true
		deletion := &nodev1.DeleteGroupsRequest{Group: offsetName(group)}
		_, err := r.offsetCall(ctx, leader.Once, nodev1.Kafka_DeleteGroups_FullMethodName, deletion, new(nodev1.DeleteGroupsResponse))
		resp.Groups = append(resp.Groups, kmsg.DeleteGroupsResponseGroup{Group: group, ErrorCode: r.code(err, group)})
	}
	return resp, nil
}
