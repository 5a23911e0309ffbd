package kafka

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/proxy/calls/leader"
	"github.com/logd-io/logd/internal/wire/kafkaerr"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
)

// This file serves the three APIs that describe transactions. Each collects pages from the leader.

const (
	// transactionPageBytes bounds a page of the leader.
	transactionPageBytes = 4 << 20
	// transactionCopies is how many times its size a page takes, once it is decoded, converted and encoded again.
	transactionCopies = 6
)

var errTransactionPage = errors.New("the node's page of transactions does not fit the request")

// kafkaStates has all states of a transaction that Kafka knows, and a filter may therefore name.
var kafkaStates = []string{"Empty", "Ongoing", "PrepareCommit", "PrepareAbort", "CompleteCommit", "CompleteAbort", "Dead", "PrepareEpochFence"}

// transactionPages gets the pages of one response.
type transactionPages struct {
	r     *request
	bytes int // of the pages so far
}

func (p *transactionPages) next(ctx context.Context, req *nodev1.DescribeTransactionsRequest) (_ *nodev1.DescribeTransactionsResponse, err error) {
	size := transactionCopies*p.bytes + transactionPageBytes
	if p.bytes == 0 {
		err = p.r.memory.WaitBriefly(ctx, size)
	} else {
		err = p.r.memory.Require(size) // during a wait, nothing would count the earlier pages
	}
	if err != nil {
		return nil, err
	}
	got, err := leader.InvokeAs[nodev1.DescribeTransactionsResponse](ctx, p.r.leaderCall(leader.Read), p.r.principal, nodev1.Kafka_DescribeTransactions_FullMethodName, req)
	p.bytes += proto.Size(got)
	return got, err
}

func (r *request) listTransactions(ctx context.Context, req *kmsg.ListTransactionsRequest) (response, error) {
	resp := kmsg.NewPtrListTransactionsResponse()
	list := &nodev1.DescribeTransactionsRequest_List{ProducerIds: req.ProducerIDFilters}
	for _, state := range req.StateFilters {
		if !slices.Contains(kafkaStates, state) {
			resp.UnknownStateFilters = append(resp.UnknownStateFilters, state)
		} else if !slices.Contains(list.States, state) {
			list.States = append(list.States, state)
		}
	}
	if len(req.StateFilters) > 0 && len(list.States) == 0 {
		return resp, nil
	}
	if req.DurationFilterMillis >= 0 {
		list.MinOpenMs = &req.DurationFilterMillis
	}
	pages := transactionPages{r: r}
	for {
		got, err := pages.next(ctx, &nodev1.DescribeTransactionsRequest{List: list})
		if err != nil {
			resp.ErrorCode = r.code(err, "")
			resp.TransactionStates = nil
			return resp, nil
		}
		for _, t := range got.GetTransactions() {
			resp.TransactionStates = append(resp.TransactionStates, kmsg.ListTransactionsResponseTransactionState{
				TransactionalID: string(t.GetTransactionalId()), ProducerID: t.GetProducerId(), TransactionState: t.GetState(),
			})
		}
		if len(got.GetAfter()) == 0 {
			return resp, nil
		}
		list.After = got.GetAfter()
	}
}

func (r *request) describeTransactions(ctx context.Context, req *kmsg.DescribeTransactionsRequest) (response, error) {
	resp := kmsg.NewPtrDescribeTransactionsResponse()
	pages := transactionPages{r: r}
	for ids := req.TransactionalIDs; len(ids) > 0; ids = req.TransactionalIDs[len(resp.TransactionStates):] {
		var asked nodev1.DescribeTransactionsRequest
		for _, id := range ids[:min(len(ids), record.MaxCommitOffsets)] {
			asked.TransactionalIds = append(asked.TransactionalIds, offsetText(id, record.MaxTransactionalID))
		}
		got, err := pages.next(ctx, &asked)
		if n := len(got.GetTransactions()); err == nil && (n == 0 || n > len(ids)) {
			err = errTransactionPage
		}
		if err != nil {
			code := r.code(err, ids[0])
			for _, id := range ids {
				resp.TransactionStates = append(resp.TransactionStates, kmsg.DescribeTransactionsResponseTransactionState{TransactionalID: id, ErrorCode: code})
			}
			break
		}
		for i, t := range got.GetTransactions() {
			resp.TransactionStates = append(resp.TransactionStates, r.transactionState(ids[i], t))
		}
	}
	return resp, nil
}

func (r *request) transactionState(id string, t *nodev1.DescribeTransactionsResponse_Transaction) kmsg.DescribeTransactionsResponseTransactionState {
	state := kmsg.DescribeTransactionsResponseTransactionState{
		TransactionalID: id, ErrorCode: r.code(kafkaerr.FromProto(t.GetError()), id), State: t.GetState(),
		TimeoutMillis: t.GetTimeoutMs(), StartTimestamp: t.GetStartMs(), ProducerID: t.GetProducerId(), ProducerEpoch: int16(t.GetEpoch()),
	}
	indexes := make(map[string]int) // in state.Topics; a topic's partitions need not be neighbours
	for _, p := range t.GetPartitions() {
		topic := string(p.GetTopic())
		if _, isKnown := indexes[topic]; !isKnown {
			indexes[topic] = len(state.Topics)
			state.Topics = append(state.Topics, kmsg.DescribeTransactionsResponseTransactionStateTopic{Topic: topic})
		}
		described := &state.Topics[indexes[topic]]
		described.Partitions = append(described.Partitions, p.GetPartition())
	}
	return state
}

// describeProducers lists only the producers that have open records.
func (r *request) describeProducers(ctx context.Context, req *kmsg.DescribeProducersRequest) (response, error) {
	type result = kmsg.DescribeProducersResponseTopicPartition
	resp := kmsg.NewPtrDescribeProducersResponse()
	items := func(yield func(offsetItem[result]) bool) {
		for _, t := range req.Topics {
			results := make([]result, len(t.Partitions))
			resp.Topics = append(resp.Topics, kmsg.DescribeProducersResponseTopic{Topic: t.Topic, Partitions: results})
			topic := offsetName(t.Topic)
			for i, partition := range t.Partitions {
				results[i].Partition = partition
				if !yield(offsetItem[result]{&nodev1.GroupOffset{Topic: topic, Partition: partition}, &results[i]}) {
					return
				}
			}
		}
	}
	pages := transactionPages{r: r}
	var failure error // of a whole call, after which the later ones are not sent
	for partitions, results := range offsetChunks(items) {
		var got *nodev1.DescribeTransactionsResponse
		if failure == nil {
			got, failure = pages.next(ctx, &nodev1.DescribeTransactionsRequest{Partitions: partitions})
		}
		if failure == nil && len(got.GetPartitions()) != len(partitions) {
			failure = errTransactionPage
		}
		for i, out := range results {
			var found *nodev1.DescribeTransactionsResponse_Partition
			if failure == nil {
				found = got.GetPartitions()[i]
			}
			out.ErrorCode, out.ErrorMessage = r.outcome(cmp.Or(failure, kafkaerr.FromProto(found.GetError())), string(partitions[i].GetTopic()))
			out.ActiveProducers = activeProducers(found)
		}
	}
	return resp, nil
}

func activeProducers(p *nodev1.DescribeTransactionsResponse_Partition) (producers []kmsg.DescribeProducersResponseTopicPartitionActiveProducer) {
	for _, t := range p.GetProducers() {
		for _, first := range t.GetPartitions() {
			producers = append(producers, kmsg.DescribeProducersResponseTopicPartitionActiveProducer{
				ProducerID: t.GetProducerId(), ProducerEpoch: t.GetEpoch(), LastSequence: -1, LastTimestamp: t.GetStartMs(),
				CurrentTxnStartOffset: first.GetOffset(),
			})
		}
	}
	return producers
}
