package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
	"github.com/logd-io/logd/pkg/proxy/leader"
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
