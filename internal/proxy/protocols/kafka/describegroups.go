package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/proxy/calls/leader"
	"github.com/logd-io/logd/internal/wire/kafkaerr"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
)

const (
	// describedGroupsPerCall keeps a long request from being sent whole for each page.
	describedGroupsPerCall = 100
	// maxDescribedGroupBytes bounds a response, whose request may name a large group many times. A cluster stores no more.
	maxDescribedGroupBytes = 64 << 20
	// describedGroupOperations are the operations of Kafka that need consume.group.
	describedGroupOperations = 1<<kmsg.ACLOperationRead | 1<<kmsg.ACLOperationDelete | 1<<kmsg.ACLOperationDescribe
)

func (r *request) describeGroups(ctx context.Context, req *kmsg.DescribeGroupsRequest) (response, error) {
	found, err := r.findGroups(ctx, req.Groups)
	resp := kmsg.NewPtrDescribeGroupsResponse()
	for i, id := range req.Groups {
		g := kmsg.NewDescribeGroupsResponseGroup()
		g.Group = id
		refusal := err
		if i < len(found) {
			refusal = kafkaerr.FromProto(found[i].GetError())
			fillDescribedGroup(&g, found[i])
		}
		g.ErrorCode = r.code(refusal, id)
		if req.IncludeAuthorizedOperations && refusal == nil {
			g.AuthorizedOperations = describedGroupOperations
		}
		resp.Groups = append(resp.Groups, g)
	}
	return resp, nil
}

// findGroups returns the groups in the order of their ids. With an error it returns the first ones, and the client asks
// again for the others.
func (r *request) findGroups(ctx context.Context, ids []string) (found []*nodev1.DescribeGroupsResponse_Group, _ error) {
	var size, decoded int
	for len(found) < len(ids) {
		page, err := r.describeGroupPage(ctx, ids[len(found):])
		if err != nil {
			return found, err
		}
		size += proto.Size(page)
		decoded += describedPartitionsBytes(page)
		if size > maxDescribedGroupBytes {
			return found, kafkaerr.New(kerr.NotCoordinator, "the descriptions exceed %d MiB; ask for fewer groups", maxDescribedGroupBytes>>20)
		}
		// The response is encoded while the pages are still in memory.
		if err := r.memory.Require(2*size + decoded); err != nil {
			return found, err
		}
		found = append(found, page.GetGroups()...)
	}
	return found, nil
}

func (r *request) describeGroupPage(ctx context.Context, ids []string) (*nodev1.DescribeGroupsResponse, error) {
	req := &nodev1.DescribeGroupsRequest{WantsConsumerType: r.api.key == kmsg.ConsumerGroupDescribe}
	for _, id := range ids[:min(len(ids), describedGroupsPerCall)] {
		req.Groups = append(req.Groups, []byte(id))
	}
	page := new(nodev1.DescribeGroupsResponse)
	call := r.leaderCall(leader.Read)
	err := r.Relay.FetchWithin(ctx, membershipBytes, false, func(limit grpc.CallOption) error {
		return call.Run(ctx, r.principal, func(ctx context.Context, conn grpc.ClientConnInterface) error {
			return conn.Invoke(ctx, nodev1.Kafka_DescribeGroups_FullMethodName, req, page, grpc.StaticMethod(), limit)
		})
	})
	return page, err
}

func fillDescribedGroup(g *kmsg.DescribeGroupsResponseGroup, from *nodev1.DescribeGroupsResponse_Group) {
	g.State = from.GetState()
	g.ProtocolType = string(from.GetProtocolType())
	g.Protocol = string(from.GetProtocol())
	for _, m := range from.GetMembers() {
		g.Members = append(g.Members, kmsg.DescribeGroupsResponseGroupMember{
			MemberID: string(m.GetName().GetId()), InstanceID: memberInstanceID(m), ClientID: string(m.GetClientId()), ClientHost: string(m.GetClientHost()),
			ProtocolMetadata: m.GetMetadata(), MemberAssignment: m.GetAssignment(),
		})
	}
}
