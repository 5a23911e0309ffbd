package kafka

import (
	"cmp"
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/internal/proxy/calls/leader"
	"github.com/logd-io/logd/internal/wire/kafkaerr"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
)

func (r *request) heartbeat(ctx context.Context, req *kmsg.HeartbeatRequest) (response, error) {
	beat := &nodev1.HeartbeatRequest{Group: []byte(req.Group), Member: memberName(req.MemberID, req.InstanceID), Generation: req.Generation}
	got, err := leader.InvokeAs[nodev1.HeartbeatResponse](ctx, r.leaderCall(leader.Repeatable), r.principal, nodev1.Kafka_Heartbeat_FullMethodName, beat)

	resp := kmsg.NewPtrHeartbeatResponse()
	resp.ErrorCode = r.code(cmp.Or(err, kafkaerr.FromProto(got.GetError())), req.Group)
	return resp, nil
}
