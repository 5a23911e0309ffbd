package kafka

import (
	"context"
	"math/rand/v2"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/pkg/proxy/internal/kafka/ingest"
)

// initProducerID gives out a random id, also to a producer that names its old one. It needs no node and no permission:
// the cluster learns an id from its first batch, and keeps the ids of principals apart.
func (r *request) initProducerID(_ context.Context, req *kmsg.InitProducerIDRequest) (response, error) {
	resp := kmsg.NewPtrInitProducerIDResponse()
	if id := req.TransactionalID; id != nil && *id != "" {
		resp.ErrorCode = r.code(ingest.ErrTransactions, *id)
		resp.ProducerID = -1
		resp.ProducerEpoch = -1
		return resp, nil
	}
	resp.ProducerID = rand.Int64()
	return resp, nil
}
