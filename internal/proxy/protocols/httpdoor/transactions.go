package httpdoor

import (
	"context"
	"net/http"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

type transactionJSON struct {
	ID             string                     `json:"transactional_id"`
	ProducerID     int64                      `json:"producer_id,string"` // it has more digits than JavaScript keeps
	Number         uint64                     `json:"number"`
	AgeMs          uint64                     `json:"age_ms"`
	TimeoutMs      uint64                     `json:"timeout_ms"`
	PartitionCount uint32                     `json:"partition_count"`
	Partitions     []transactionPartitionJSON `json:"partitions"`
}

type transactionPartitionJSON struct {
	Topic     string `json:"topic"`
	Partition uint32 `json:"partition"`
	Offset    uint64 `json:"offset"`
}

func transactionToJSON(t *logv1.Transaction) transactionJSON {
	partitions := convertAll(t.GetPartitions(), func(p *logv1.TransactionPartition) transactionPartitionJSON {
		return transactionPartitionJSON{p.GetTopic(), p.GetPartition(), p.GetOffset()}
	})
	return transactionJSON{t.GetTransactionalId(), t.GetProducerId(), t.GetNumber(), t.GetAgeMs(), t.GetTimeoutMs(), t.GetPartitionCount(), partitions}
}

// transactionHandler lists and aborts Kafka's transactions.
type transactionHandler struct{}

func (transactionHandler) list(ctx context.Context, x *exchange) error {
	var resp logv1.ListTransactionsResponse
	if err := x.backend.call(ctx, logv1.Transactions_List_FullMethodName, &logv1.ListTransactionsRequest{Topic: x.params.Get("topic")}, &resp); err != nil {
		return err
	}
	return x.respond(http.StatusOK, struct {
		Transactions []transactionJSON `json:"transactions"`
		More         uint32            `json:"more"`
	}{convertAll(resp.GetTransactions(), transactionToJSON), resp.GetMore()})
}

func (transactionHandler) abort(ctx context.Context, x *exchange) error {
	req := &logv1.AbortTransactionRequest{TransactionalId: x.params.Get("transactional_id"), Number: valueOr(x.params.number("number"), 0)}
	var resp logv1.AbortTransactionResponse
	if err := x.backend.call(ctx, logv1.Transactions_Abort_FullMethodName, req, &resp); err != nil {
		return err
	}
	return x.respond(http.StatusOK, transactionToJSON(resp.GetTransaction()))
}
