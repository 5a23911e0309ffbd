package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/grpc"

	"github.com/logd-io/logd/internal/proxy/calls/leader"
	"github.com/logd-io/logd/internal/wire/kafkaerr"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
)

func (r *request) leaveGroup(ctx context.Context, req *kmsg.LeaveGroupRequest) (response, error) {
	members := req.Members
	isSingle := r.version < 3
	if isSingle {
		members = []kmsg.LeaveGroupRequestMember{{MemberID: req.MemberID}}
	}
	refusals, err := r.removeMembers(ctx, req.Group, members)

	resp := kmsg.NewPtrLeaveGroupResponse()
	resp.ErrorCode = r.code(err, req.Group)
	for i, refusal := range refusals {
		code := r.code(refusal, req.Group)
		resp.Members = append(resp.Members, kmsg.LeaveGroupResponseMember{MemberID: members[i].MemberID, InstanceID: members[i].InstanceID, ErrorCode: code})
		if isSingle {
			resp.ErrorCode = code
		}
	}
	return resp, nil
}

// removeMembers returns nil or a refusal for each member.
func (r *request) removeMembers(ctx context.Context, group string, members []kmsg.LeaveGroupRequestMember) ([]error, error) {
	leave := &nodev1.LeaveGroupRequest{Group: []byte(group)}
	for _, m := range members {
		leave.Members = append(leave.Members, memberName(m.MemberID, m.InstanceID))
	}
	left := new(nodev1.LeaveGroupResponse)
	attempts := 0
	call := r.leaderCall(leader.Repeatable)
	err := call.Run(ctx, r.principal, func(ctx context.Context, conn grpc.ClientConnInterface) error {
		attempts++
		return conn.Invoke(ctx, nodev1.Kafka_LeaveGroup_FullMethodName, leave, left, grpc.StaticMethod())
	})
	if err := cmp.Or(err, kafkaerr.FromProto(left.GetError())); err != nil {
		return nil, err
	}
	if len(left.GetMembers()) != len(members) {
		return nil, fmt.Errorf("node %s has responded for %d of %d members", r.servedBy, len(left.GetMembers()), len(members))
	}
	refusals := make([]error, len(members))
	for i, m := range left.GetMembers() {
		refusals[i] = kafkaerr.FromProto(m)
		if attempts > 1 && errors.Is(refusals[i], kerr.UnknownMemberID) {
			refusals[i] = nil // an earlier attempt may have removed it
		}
	}
	return refusals, nil
}
