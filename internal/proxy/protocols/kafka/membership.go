package kafka

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/proxy/calls/leader"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
)

// membershipBytes is the memory of a node's response with a whole group, encoded and decoded.
const membershipBytes = 8 << 20

// awaitMembers makes a call that waits for a group's other members, which may take minutes. The hold timeout limits only
// each wait for a leader. Most responses are small, so the call needs no memory while it waits.
func (r *request) awaitMembers(ctx context.Context, method string, req, resp proto.Message) error {
	call := r.leaderCall(leader.Repeatable)
	return r.Relay.FetchWithin(ctx, membershipBytes, true, func(limit grpc.CallOption) error {
		err := call.Repeat(ctx, r.principal, func(ctx context.Context, conn grpc.ClientConnInterface) error {
			return conn.Invoke(ctx, method, req, resp, grpc.StaticMethod(), limit)
		})
		r.memory.Set(proto.Size(resp))
		return err
	})
}

func memberName(id string, instanceID *string) *nodev1.GroupMemberName {
	return &nodev1.GroupMemberName{Id: []byte(id), InstanceId: membershipText(instanceID)}
}

// membershipText returns a nullable string for a node. Only an optional field tells null from empty.
func membershipText(s *string) []byte {
	if s == nil {
		return nil
	}
	return []byte(*s)
}

// memberInstanceID returns nil for a dynamic member.
func memberInstanceID(m *nodev1.GroupMember) *string {
	if id := m.GetName().GetInstanceId(); len(id) > 0 {
		return new(string(id))
	}
	return nil
}
