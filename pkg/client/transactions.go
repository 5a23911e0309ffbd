package client

import (
	"context"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// Transactions returns the open transactions of Kafka's producers, oldest first. With a topic or a partition, it returns only
// those for which its readers wait. The response counts the ones beyond the first 1,000.
func (c *Client) Transactions(ctx context.Context, topic string) (*logv1.ListTransactionsResponse, error) {
	return logv1.NewTransactionsClient(c.conn).List(ctx, &logv1.ListTransactionsRequest{Topic: topic})
}

// AbortTransaction aborts the open transaction of a transactional id, and returns it as it was. Nobody reads its records, and
// its producer gets an error. Unless number is 0, the transaction must have it, so that the call cannot hit a later one.
//
// It needs the permission produce.transaction on the id, or an administrator.
func (c *Client) AbortTransaction(ctx context.Context, id string, number uint64) (*logv1.Transaction, error) {
	resp, err := logv1.NewTransactionsClient(c.conn).Abort(ctx, &logv1.AbortTransactionRequest{TransactionalId: id, Number: number})
	return resp.GetTransaction(), err
}
