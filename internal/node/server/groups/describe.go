package groups

import (
	"context"

	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/node/server/call"
	"github.com/logd-io/logd/internal/replica/leader/coordinator"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/kafkaerr"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
)

// pageBytes ends a page with the group that reaches it.
const pageBytes = 128 << 10

// DescribeGroups returns groups with their members.
func (svc *Service) DescribeGroups(ctx context.Context, req *nodev1.DescribeGroupsRequest) (*nodev1.DescribeGroupsResponse, error) {
	if err := svc.Progress.ConfirmLeader(ctx); err != nil {
		return nil, err
	}
	wanted := entry.ClassicGroup
	if req.GetWantsConsumerType() {
		wanted = entry.ConsumerGroup
	}
	resp := &nodev1.DescribeGroupsResponse{}
	size := 0
	for _, id := range req.GetGroups() {
		described, err := svc.describe(ctx, id, wanted)
		if err != nil {
			return nil, err
		}
		resp.Groups = append(resp.Groups, described)
		size += proto.Size(described)
		if size >= pageBytes {
			break
		}
	}
	return resp, nil
}

func (svc *Service) describe(ctx context.Context, id []byte, wanted entry.GroupType) (*nodev1.DescribeGroupsResponse_Group, error) {
	by, name, err := call.CallerOf(ctx).PermitGroup(id)
	if err != nil {
		return &nodev1.DescribeGroupsResponse_Group{Error: kafkaerr.Group.ToProto(err)}, nil
	}
	g, exists, err := svc.Catalog.Consumers.Group(name)
	if err != nil {
		return nil, err
	}
	if !exists || g.Type != wanted {
		return &nodev1.DescribeGroupsResponse_Group{State: "Dead"}, nil
	}
	if g.Type == entry.ConsumerGroup {
		return svc.describeConsumers(by, &g), nil
	}
	// During a rebalance, Kafka shows the last assignments, but neither a protocol nor its metadata.
	isStable := g.State == entry.GroupStable
	described := &nodev1.DescribeGroupsResponse_Group{State: g.State.String(), ProtocolType: []byte(g.ProtocolType)}
	if isStable {
		described.Protocol = []byte(g.Protocol)
	}
	for _, m := range g.Members {
		member := &nodev1.GroupMember{Name: nameToProto(&m), ClientId: []byte(m.ClientID), ClientHost: []byte(m.ClientHost), Assignment: []byte(m.Assignment)}
		if isStable {
			metadata, _ := coordinator.Metadata(&m, g.Protocol)
			member.Metadata = []byte(metadata)
		}
		described.Members = append(described.Members, member)
	}
	return described, nil
}

// ListGroups lists the groups that the caller may use.
func (svc *Service) ListGroups(ctx context.Context, req *nodev1.ListGroupsRequest) (*nodev1.ListGroupsResponse, error) {
	if err := svc.Progress.ConfirmLeader(ctx); err != nil {
		return nil, err
	}
	by := call.CallerOf(ctx)
	resp := &nodev1.ListGroupsResponse{}
	size := 0
	for g := range svc.Catalog.Consumers.GroupsFrom(req.GetPage()) {
		id := record.GroupOfCursor(g.Name)
		if !by.CanUseGroup(id) {
			continue
		}
		if size >= pageBytes {
			resp.NextPage = g.Name
			break
		}
		listed := &nodev1.ListGroupsResponse_Group{Id: []byte(id), ProtocolType: []byte(g.ProtocolType), State: g.State.String(), Type: g.Type.String()}
		resp.Groups = append(resp.Groups, listed)
		size += proto.Size(listed)
	}
	return resp, nil
}
