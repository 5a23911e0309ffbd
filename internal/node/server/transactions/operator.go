package transactions

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/logd-io/logd/internal/node/authz"
	"github.com/logd-io/logd/internal/node/server/call"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// This file serves log.v1.Transactions.

const (
	maxListed           = 1000
	maxListedPartitions = 20
)

// openTransaction is a transaction that is open, or has open records.
type openTransaction struct {
	record.Transaction
	id           machine.TransactionalID // zero if the transaction is a mirror's, or awaits its abort after a restore
	firstOffsets map[uint64]record.Offset
}

// openTransactions returns all of them, oldest first.
func (svc *Service) openTransactions(checkLoads func() error) (open []openTransaction, _ error) {
	err := svc.readState(checkLoads, func(m *machine.Machine) {
		hasID := make(map[record.Transaction]bool)
		for _, x := range m.OpenTransactionalIDs() {
			hasID[x.Transaction()] = true
			open = append(open, openTransaction{x.Transaction(), x, m.FirstOpenOffsets(x.Transaction())})
		}
		for _, t := range m.TransactionsWithRecords() {
			if !hasID[t] {
				open = append(open, openTransaction{Transaction: t, firstOffsets: m.FirstOpenOffsets(t)})
			}
		}
	})
	slices.SortStableFunc(open, func(a, b openTransaction) int { return cmp.Compare(a.id.Opened, b.id.Opened) })
	return open, err
}

// List returns the open transactions that concern the caller.
func (svc *Service) List(ctx context.Context, req *logv1.ListTransactionsRequest) (*logv1.ListTransactionsResponse, error) {
	by := call.CallerOf(ctx)
	if req.GetTopic() != "" {
		if _, err := by.Permit(req.GetTopic()); err != nil {
			return nil, err
		}
	}
	checkLoads, err := svc.confirm(ctx)
	if err != nil {
		return nil, err
	}
	// An empty list would say that nothing holds the readers of a misspelt topic.
	if row, _ := record.ResolveTopic(req.GetTopic()); row != "" {
		if _, err := svc.Catalog.Find(row); errors.Is(err, catalog.ErrNotFound) {
			return nil, apierr.TopicNotFound{Topic: req.GetTopic()}
		}
	}
	open, err := svc.openTransactions(checkLoads)
	if err != nil {
		return nil, err
	}
	resp := new(logv1.ListTransactionsResponse)
	for i := range open {
		t := svc.show(by, &open[i], req.GetTopic())
		switch isOwn := req.GetTopic() == "" && mayEnd(by, open[i].id.ID); {
		case len(t.GetPartitions()) == 0 && !isOwn:
		case len(resp.Transactions) == maxListed:
			resp.More++
		default:
			resp.Transactions = append(resp.Transactions, t)
		}
	}
	return resp, nil
}

// mayEnd reports whether the caller may abort the transactions of an id. Its producer could do that anyway.
func mayEnd(by call.Caller, id string) bool {
	return by.Grant.CanUseTransaction(id) || by.Grant.Can("*", authz.Admin)
}

// show describes a transaction with those of its partitions that the caller may see, and that a name selects, if there is one.
func (svc *Service) show(by call.Caller, t *openTransaction, selected string) *logv1.Transaction {
	shown := &logv1.Transaction{
		TransactionalId: strings.ToValidUTF8(t.id.ID, "?"), ProducerId: t.ProducerID, Number: t.Opened,
		TimeoutMs: uint64(t.id.Timeout.Milliseconds()), PartitionCount: uint32(len(t.firstOffsets)),
	}
	since := t.id.OpenTime
	row, namesPartition := record.ResolveTopic(selected)
	for id, offset := range t.firstOffsets {
		p, err := svc.Catalog.FindID(id)
		topic, partition, _ := record.SplitPartition(p.Name)
		isSelected := selected == "" || p.Name == row || !namesPartition && topic == row
		if err != nil || !isSelected || !by.CanSee(topic) {
			continue
		}
		shown.Partitions = append(shown.Partitions, &logv1.TransactionPartition{Topic: topic, Partition: uint32(partition), Offset: uint64(offset)})
		if since == 0 { // a copy knows only when the records were appended
			_, since, _ = svc.Catalog.Records.Locate(p.NoWait(), offset)
		}
	}
	if since != 0 {
		shown.AgeMs = uint64(max(svc.Clock().Sub(time.Unix(0, since)).Milliseconds(), 0))
	}
	slices.SortFunc(shown.Partitions, func(a, b *logv1.TransactionPartition) int {
		return cmp.Or(strings.Compare(a.GetTopic(), b.GetTopic()), cmp.Compare(a.GetPartition(), b.GetPartition()))
	})
	shown.Partitions = shown.Partitions[:min(len(shown.Partitions), maxListedPartitions)]
	return shown
}

// Abort ends an open transaction as its timeout would.
func (svc *Service) Abort(ctx context.Context, req *logv1.AbortTransactionRequest) (*logv1.AbortTransactionResponse, error) {
	by := call.CallerOf(ctx)
	id := req.GetTransactionalId()
	if id == "" {
		return nil, apierr.Invalid{Field: "transactional_id", Why: "it is empty; 'logd transaction list' shows the ids"}
	}
	if !mayEnd(by, id) {
		return nil, cmp.Or[error](by.PermitTransaction(id), apierr.NotSent{Why: "the access rules have just changed; retry"})
	}
	checkLoads, err := svc.confirm(ctx)
	if err != nil {
		return nil, err
	}
	var t openTransaction
	err = svc.readState(checkLoads, func(m *machine.Machine) {
		t.id, _ = m.TransactionalID(id)
		t.Transaction = t.id.Transaction()
		t.firstOffsets = m.FirstOpenOffsets(t.Transaction)
	})
	if err != nil {
		return nil, err
	}
	ended := apierr.Precondition{Why: fmt.Sprintf("transactional id %.100q has no such open transaction; 'logd transaction list' shows the open ones", id)}
	if t.id.State != machine.TransactionOpen || req.GetNumber() != 0 && req.GetNumber() != t.Opened {
		return nil, ended
	}
	shown := svc.show(by, &t, "")
	by.Audit("transactional_id", shown.GetTransactionalId(), "partitions", len(t.firstOffsets))
	outcome := entry.Outcome{Transaction: t.Transaction}
	res, err := svc.Replica.Transact(ctx, entry.TransactionCall{Op: entry.ExpireTransaction, Outcome: outcome.Encode()})
	if err != nil {
		return nil, err
	}
	if res.Call.Verdict != machine.Accepted {
		return nil, ended
	}
	return &logv1.AbortTransactionResponse{Transaction: shown}, nil
}
