package kafka

import (
	"cmp"
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/internal/wire/kafkaerr"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
)

func (r *request) syncGroup(ctx context.Context, req *kmsg.SyncGroupRequest) (response, error) {
	sync := &nodev1.SyncGroupRequest{
		Group: []byte(req.Group), Member: memberName(req.MemberID, req.InstanceID), Generation: req.Generation,
		ProtocolType: membershipText(req.ProtocolType), Protocol: membershipText(req.Protocol),
	}
	for _, a := range req.GroupAssignment {
		sync.Assignments = append(sync.Assignments, &nodev1.SyncGroupRequest_Assignment{MemberId: []byte(a.MemberID), Data: a.MemberAssignment})
	}
	synced := new(nodev1.SyncGroupResponse)
	err := r.awaitMembers(ctx, nodev1.Kafka_SyncGroup_FullMethodName, sync, synced)

	resp := kmsg.NewPtrSyncGroupResponse()
	resp.ErrorCode = r.code(cmp.Or(err, kafkaerr.FromProto(synced.GetError())), req.Group)
	if resp.ErrorCode == 0 {
		resp.ProtocolType = new(string(synced.GetProtocolType()))
		resp.Protocol = new(string(synced.GetProtocol()))
		resp.MemberAssignment = synced.GetAssignment()
	}
	return resp, nil
}
