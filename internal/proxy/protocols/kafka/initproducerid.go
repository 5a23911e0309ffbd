package kafka

import (
	"context"
	"math/rand/v2"

	"github.com/twmb/franz-go/pkg/kmsg"

	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
)

// initProducerID gives a transactional producer its id and epoch from the leader.
//
// Any other producer gets a random id, also if it names its old one. That needs no node and no permission: the cluster learns
// such an id from its first batch, and keeps the ids of principals apart.
func (r *request) initProducerID(ctx context.Context, req *kmsg.InitProducerIDRequest) (response, error) {
	resp := kmsg.NewPtrInitProducerIDResponse()
	if req.TransactionalID == nil || *req.TransactionalID == "" {
		resp.ProducerID = rand.Int64()
		return resp, nil
	}
	got, code := r.transact(ctx, *req.TransactionalID, &nodev1.TransactRequest{
		Call: nodev1.TransactRequest_CALL_INIT_PRODUCER, ProducerId: req.ProducerID, Epoch: int32(req.ProducerEpoch), TimeoutMs: req.TransactionTimeoutMillis,
	})
	resp.ErrorCode = code
	resp.ProducerID = -1
	resp.ProducerEpoch = -1
	if code == 0 {
		resp.ProducerID = got.GetProducerId()
		resp.ProducerEpoch = int16(got.GetEpoch())
	}
	return resp, nil
}
