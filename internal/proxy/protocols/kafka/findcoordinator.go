package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/internal/wire/kafkaerr"
)

// The kinds of coordinators.
const (
	coordinatorOfGroup = iota
	coordinatorOfTransaction
)

// findCoordinator names this proxy for every group and transactional id. Their own calls check the name and the permission.
func (r *request) findCoordinator(_ context.Context, req *kmsg.FindCoordinatorRequest) (response, error) {
	resp := kmsg.NewPtrFindCoordinatorResponse()
	host := r.conn.brokerHost()
	for _, key := range req.CoordinatorKeys {
		resp.Coordinators = append(resp.Coordinators, r.coordinator(req.CoordinatorType, key, host))
	}
	if req.Version < 4 {
		only := r.coordinator(req.CoordinatorType, req.CoordinatorKey, host)
		resp.ErrorCode = only.ErrorCode
		resp.ErrorMessage = only.ErrorMessage
		resp.NodeID = only.NodeID
		resp.Host = only.Host
		resp.Port = only.Port
	}
	return resp, nil
}

func (r *request) coordinator(kind int8, key, host string) kmsg.FindCoordinatorResponseCoordinator {
	if kind == coordinatorOfGroup || kind == coordinatorOfTransaction {
		return kmsg.FindCoordinatorResponseCoordinator{Key: key, NodeID: brokerID, Host: host, Port: r.conn.port}
	}
	err := kafkaerr.New(kerr.InvalidRequest, "logd has no coordinator of type %d", kind)
	code, message := r.outcome(err, key)
	return kmsg.FindCoordinatorResponseCoordinator{Key: key, NodeID: -1, Port: -1, ErrorCode: code, ErrorMessage: message}
}
