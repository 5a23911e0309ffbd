package manage

import (
	"context"

	"github.com/logd-io/logd/internal/proxy/calls/leader"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// ListTransactions returns the leader's list of Kafka's open transactions.
func (svc *Service) ListTransactions(ctx context.Context, req *logv1.ListTransactionsRequest, servedBy *string) (*logv1.ListTransactionsResponse, error) {
	return leader.Invoke[logv1.ListTransactionsResponse](ctx, svc.call(leader.Read, servedBy), logv1.Transactions_List_FullMethodName, req)
}

// AbortTransaction aborts an open transaction. A repetition could abort the next one of its producer.
func (svc *Service) AbortTransaction(ctx context.Context, req *logv1.AbortTransactionRequest, servedBy *string) (*logv1.AbortTransactionResponse, error) {
	return leader.Invoke[logv1.AbortTransactionResponse](ctx, svc.call(leader.Once, servedBy), logv1.Transactions_Abort_FullMethodName, req)
}
