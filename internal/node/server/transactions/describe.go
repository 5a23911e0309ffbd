package transactions

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/node/authz"
	"github.com/logd-io/logd/internal/node/server/call"
	"github.com/logd-io/logd/internal/node/server/commits"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/kafkaerr"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

// This file serves Kafka's DescribeTransactions, ListTransactions and DescribeProducers. Flink finds its leftovers with them.

const (
	// A response ends with the transaction that reaches fullPageBytes.
	fullPageBytes = 512 << 10
	// idsPerPage is how many ids a page of a list looks at. The state machine applies no entry meanwhile.
	idsPerPage = 1000
	// maxProducers bounds the producers in one response about partitions.
	maxProducers = 50_000
)

type description = nodev1.DescribeTransactionsResponse_Transaction

// stateNames has Kafka's names for the states. It has others for an ending in progress, which takes one entry here.
var stateNames = [...]string{
	machine.NoTransaction: "Empty", machine.TransactionOpen: "Ongoing",
	machine.TransactionCommitted: "CompleteCommit", machine.TransactionAborted: "CompleteAbort",
}

// readState is Replica.ReadState for a handler. checkLoads is from before the leader's confirmation, since a restart of Raft
// takes the state back.
func (svc *Service) readState(checkLoads func() error, read func(*machine.Machine)) error {
	if !svc.Replica.ReadState(read) {
		return catalog.ErrRestoring
	}
	return checkLoads()
}

// confirm returns once this node shows all that was acknowledged, with the checkLoads for readState.
func (svc *Service) confirm(ctx context.Context) (checkLoads func() error, _ error) {
	checkLoads = svc.Catalog.WatchLoads()
	return checkLoads, svc.Progress.ConfirmLeader(ctx)
}

// DescribeTransactions describes transactional ids, or the producers with open records. It is linearizable.
func (svc *Service) DescribeTransactions(ctx context.Context, req *nodev1.DescribeTransactionsRequest) (*nodev1.DescribeTransactionsResponse, error) {
	if n := len(req.GetTransactionalIds()) + len(req.GetPartitions()); n > record.MaxCommitOffsets {
		return nil, apierr.Invalid{Field: "partitions", Why: fmt.Sprintf("%d exceed the limit of %d; split the call", n, record.MaxCommitOffsets)}
	}
	checkLoads, err := svc.confirm(ctx)
	if err != nil {
		return nil, err
	}
	by := call.CallerOf(ctx)
	resp := new(nodev1.DescribeTransactionsResponse)
	switch {
	case req.GetList() != nil:
		err = svc.listIDs(by, req.GetList(), resp, checkLoads)
	case len(req.GetPartitions()) > 0:
		err = svc.describeProducers(by, req.GetPartitions(), resp, checkLoads)
	default:
		err = svc.describeIDs(by, req.GetTransactionalIds(), resp, checkLoads)
	}
	return resp, err
}

func describe(x *machine.TransactionalID) *description {
	d := &description{
		TransactionalId: []byte(x.ID), State: stateNames[x.State], ProducerId: x.Producer.ID, Epoch: int32(x.Producer.Epoch),
		TimeoutMs: int32(x.Timeout.Milliseconds()), StartMs: -1,
	}
	if x.State == machine.TransactionOpen {
		d.StartMs = time.Unix(0, x.OpenTime).UnixMilli()
	}
	return d
}

func (svc *Service) describeIDs(by call.Caller, ids [][]byte, resp *nodev1.DescribeTransactionsResponse, checkLoads func() error) error {
	for size := 0; len(ids) > 0 && size < fullPageBytes; ids = ids[1:] {
		id := string(ids[0])
		var x machine.TransactionalID
		var exists bool
		var partitions []string
		err := svc.readState(checkLoads, func(m *machine.Machine) {
			x, exists = m.TransactionalID(id)
			if exists {
				partitions = m.EnrolledPartitions(x.Producer.ID)
			}
		})
		if err != nil {
			return err
		}
		refusal := by.PermitTransaction(id)
		if refusal == nil && !exists {
			refusal = kafkaerr.New(kerr.TransactionalIDNotFound, "no producer has used the transactional id %.100q", id)
		}
		d := &description{Error: kafkaerr.Transaction.ToProto(refusal)}
		if refusal == nil {
			d = describe(&x)
			d.Partitions = visiblePartitions(by, partitions)
		}
		resp.Transactions = append(resp.Transactions, d)
		size += proto.Size(d)
	}
	return nil
}

func visiblePartitions(by call.Caller, rows []string) (partitions []*nodev1.GroupOffset) {
	canSee := by.Grant.Visible()
	for _, row := range rows {
		if topic, partition, _ := record.SplitPartition(row); canSee(topic) {
			partitions = append(partitions, &nodev1.GroupOffset{Topic: []byte(topic), Partition: int32(partition)})
		}
	}
	return partitions
}

func (svc *Service) listIDs(by call.Caller, q *nodev1.DescribeTransactionsRequest_List, resp *nodev1.DescribeTransactionsResponse, checkLoads func() error) error {
	page := make([]machine.TransactionalID, 0, idsPerPage)
	err := svc.readState(checkLoads, func(m *machine.Machine) {
		for x := range m.TransactionalIDsFrom(string(q.GetAfter()) + "\x00") {
			page = append(page, x)
			if len(page) == idsPerPage {
				resp.After = []byte(x.ID)
				return
			}
		}
	})
	producers := slices.Sorted(slices.Values(q.GetProducerIds()))
	now := svc.Clock().UnixMilli()
	for i := range page {
		d := describe(&page[i])
		_, hasProducer := slices.BinarySearch(producers, d.GetProducerId())
		switch {
		case len(q.GetStates()) > 0 && !slices.Contains(q.GetStates(), d.GetState()):
		case len(producers) > 0 && !hasProducer:
		case q.MinOpenMs != nil && (d.GetStartMs() < 0 || now-d.GetStartMs() < q.GetMinOpenMs()):
		case by.Grant.CanUseTransaction(page[i].ID):
			resp.Transactions = append(resp.Transactions, d)
		}
	}
	return err
}

func (svc *Service) describeProducers(by call.Caller, partitions []*nodev1.GroupOffset, resp *nodev1.DescribeTransactionsResponse, checkLoads func() error) error {
	open, err := svc.openTransactions(checkLoads)
	if err != nil {
		return err
	}
	producers := make(map[uint64][]*description) // by the partition's id
	for i := range open {
		t := &open[i]
		for id, offset := range t.firstOffsets {
			producers[id] = append(producers[id], &description{
				ProducerId: t.ProducerID, Epoch: int32(t.id.Producer.Epoch), StartMs: time.Unix(0, t.id.OpenTime).UnixMilli(),
				Partitions: []*nodev1.GroupOffset{{Offset: int64(offset)}},
			})
		}
	}
	rowOf := commits.PermittedRows(by, authz.Read)
	count := 0
	for _, p := range partitions {
		row, refusal := rowOf(p)
		t, findErr := svc.Catalog.Find(row)
		switch {
		case refusal != nil:
		case errors.Is(findErr, catalog.ErrNotFound):
			refusal = enrolmentRefusal(row, machine.NotFound)
		case findErr != nil:
			return findErr
		case count+len(producers[t.ID]) > maxProducers:
			refusal = kafkaerr.New(kerr.InvalidRequest, "the partitions have more than %d producers; ask for fewer at a time", maxProducers)
		}
		result := &nodev1.DescribeTransactionsResponse_Partition{Error: kafkaerr.Read.ToProto(refusal)}
		if refusal == nil {
			result.Producers = producers[t.ID]
			count += len(result.Producers)
		}
		resp.Partitions = append(resp.Partitions, result)
	}
	return nil
}
