package kafka

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"uuid"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/internal/wire/kafkaerr"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
)

// maxMemberPrefix keeps a member id below a node's limit of 255 bytes.
const maxMemberPrefix = 200

func (r *request) joinGroup(ctx context.Context, req *kmsg.JoinGroupRequest) (response, error) {
	join := r.joinOf(req)
	joined := new(nodev1.JoinGroupResponse)
	err := r.awaitMembers(ctx, nodev1.Kafka_JoinGroup_FullMethodName, join, joined)
	err = cmp.Or(err, kafkaerr.FromProto(joined.GetError()))

	resp := kmsg.NewPtrJoinGroupResponse()
	resp.ErrorCode = r.code(err, req.Group)
	resp.MemberID = req.MemberID
	if err == nil || errors.Is(err, kerr.MemberIDRequired) {
		resp.MemberID = string(join.GetMember().GetId())
	}
	if r.leavesGhost(ctx, join, resp) {
		r.removeGhost(join)
	}
	if errors.Is(err, kerr.MemberIDRequired) {
		r.conn.invitedID = resp.MemberID
	}
	if resp.ErrorCode != 0 {
		return resp, nil
	}
	r.conn.invitedID = ""
	resp.Generation = joined.GetGeneration()
	resp.ProtocolType = new(req.ProtocolType)
	resp.Protocol = new(string(joined.GetProtocol()))
	resp.LeaderID = string(joined.GetLeaderId())
	resp.SkipAssignment = joined.GetSkipAssignment()
	for _, m := range joined.GetMembers() {
		resp.Members = append(resp.Members, kmsg.JoinGroupResponseMember{
			MemberID: string(m.GetName().GetId()), InstanceID: memberInstanceID(m), ProtocolMetadata: m.GetMetadata(),
		})
	}
	return resp, nil
}

// leavesGhost reports whether a join that has ended may have added a member that no client will speak for. The group would
// wait a whole session for such a member, and might even make it its leader.
//
// A member that has been in a generation stays, since its client may still work on its partitions, and return on another
// connection. So does a static member, which its client's next join replaces.
func (r *request) leavesGhost(ctx context.Context, join *nodev1.JoinGroupRequest, resp *kmsg.JoinGroupResponse) bool {
	wasSent := r.servedBy != ""
	if !wasSent || len(join.GetMember().GetInstanceId()) > 0 {
		return false
	}
	if r.conn.inbox.hasEnded() {
		return join.GetIsNew() || string(join.GetMember().GetId()) == r.conn.invitedID
	}
	// A drain ends the join with a response that has no id. So does an outage, but then no leader could remove the member.
	return resp.MemberID == "" && ctx.Err() != nil && !r.isOverdue()
}

// removeGhost leaves the group in the name of the join's member.
func (r *request) removeGhost(join *nodev1.JoinGroupRequest) {
	ghost := kmsg.LeaveGroupRequestMember{MemberID: string(join.GetMember().GetId())}
	_, _ = r.removeMembers(r.conn.ctx, string(join.GetGroup()), []kmsg.LeaveGroupRequestMember{ghost}) // after an error, its session ends it
}

func (r *request) joinOf(req *kmsg.JoinGroupRequest) *nodev1.JoinGroupRequest {
	join := &nodev1.JoinGroupRequest{
		Group: []byte(req.Group), Member: memberName(req.MemberID, req.InstanceID), ProtocolType: []byte(req.ProtocolType),
		IsNew: req.MemberID == "", CanConfirmId: r.version >= 4, CanSkipAssignment: r.version >= 9,
		ClientId: []byte(shorten(r.clientID)), ClientHost: []byte("/" + r.conn.clientHost), // as Java prints an address
		SessionTimeoutMillis: req.SessionTimeoutMillis, RebalanceTimeoutMillis: req.RebalanceTimeoutMillis,
	}
	if r.version == 0 {
		join.RebalanceTimeoutMillis = req.SessionTimeoutMillis
	}
	if join.IsNew {
		// The proxy chooses the id, so that a call which it repeats adds one member. A client that decodes the id could
		// not send back invalid UTF-8.
		prefix := cmp.Or(string(join.Member.InstanceId), r.clientID)
		prefix = strings.ToValidUTF8(prefix[:min(len(prefix), maxMemberPrefix)], "")
		join.Member.Id = []byte(prefix + "-" + uuid.New().String())
	}
	for _, p := range req.Protocols {
		join.Protocols = append(join.Protocols, &nodev1.GroupProtocol{Name: []byte(p.Name), Metadata: p.Metadata})
	}
	return join
}
