// Package groups serves the membership of Kafka's groups.
package groups

import (
	"context"

	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/replica/catalog"
	"github.com/logd-io/logd/pkg/server/internal/call"
	"github.com/logd-io/logd/pkg/server/internal/progress"
)

// Replica is what the service needs of a replica.Replica.
type Replica interface{ Topics() *catalog.Catalog }

// Service handles the calls.
type Service struct {
	Replica  Replica
	Catalog  *catalog.Catalog
	Progress *progress.Tracker
	Streams  *call.Supervisor
	Errors   call.Errors
}

// JoinGroup adds a member, and responds once the next generation is committed.
func (svc *Service) JoinGroup(context.Context, *nodev1.JoinGroupRequest) (*nodev1.JoinGroupResponse, error) {
	return nil, apierr.Failed{Why: "it is not served yet"}
}

// SyncGroup returns a member's assignment, once that is committed.
func (svc *Service) SyncGroup(context.Context, *nodev1.SyncGroupRequest) (*nodev1.SyncGroupResponse, error) {
	return nil, apierr.Failed{Why: "it is not served yet"}
}

// Heartbeat extends a member's session.
func (svc *Service) Heartbeat(context.Context, *nodev1.HeartbeatRequest) (*nodev1.HeartbeatResponse, error) {
	return nil, apierr.Failed{Why: "it is not served yet"}
}

// LeaveGroup removes members.
func (svc *Service) LeaveGroup(context.Context, *nodev1.LeaveGroupRequest) (*nodev1.LeaveGroupResponse, error) {
	return nil, apierr.Failed{Why: "it is not served yet"}
}

// DescribeGroups returns groups with their members.
func (svc *Service) DescribeGroups(context.Context, *nodev1.DescribeGroupsRequest) (*nodev1.DescribeGroupsResponse, error) {
	return nil, apierr.Failed{Why: "it is not served yet"}
}

// ListGroups lists the groups that the caller may use.
func (svc *Service) ListGroups(context.Context, *nodev1.ListGroupsRequest) (*nodev1.ListGroupsResponse, error) {
	return nil, apierr.Failed{Why: "it is not served yet"}
}
