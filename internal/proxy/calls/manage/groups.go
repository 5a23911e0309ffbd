package manage

import (
	"context"

	"github.com/logd-io/logd/internal/proxy/calls/leader"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// ListGroups returns the leader's list of Kafka's groups.
func (svc *Service) ListGroups(ctx context.Context, req *logv1.ListGroupsRequest, servedBy *string) (*logv1.ListGroupsResponse, error) {
	return leader.Invoke[logv1.ListGroupsResponse](ctx, svc.call(leader.Read, servedBy), logv1.Groups_List_FullMethodName, req)
}

// DescribeGroup returns the leader's description of a Kafka group.
func (svc *Service) DescribeGroup(ctx context.Context, req *logv1.DescribeGroupRequest, servedBy *string) (*logv1.DescribeGroupResponse, error) {
	return leader.Invoke[logv1.DescribeGroupResponse](ctx, svc.call(leader.Read, servedBy), logv1.Groups_Describe_FullMethodName, req)
}

// ResetGroup moves a Kafka group's offsets. A repetition could undo the commits of members that have started since.
func (svc *Service) ResetGroup(ctx context.Context, req *logv1.ResetGroupRequest, servedBy *string) (*logv1.ResetGroupResponse, error) {
	kind := leader.Once
	if req.GetDryRun() {
		kind = leader.Read
	}
	return leader.Invoke[logv1.ResetGroupResponse](ctx, svc.call(kind, servedBy), logv1.Groups_Reset_FullMethodName, req)
}
