package kafka

import (
	"cmp"
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/internal/proxy/calls/leader"
	"github.com/logd-io/logd/internal/wire/kafkaerr"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
)

// This file translates the calls of a transactional producer. Each is one entry, which the leader's state machine decides.

var errTooManyOffsets = kafkaerr.New(kerr.PolicyViolation, "a transaction may have %d offsets, whose names and metadata take at most %d KiB in one request",
	record.MaxCommitOffsets, record.MaxCommitBytes>>10)

// transact makes a call with the connection's ticket, and returns the code that refuses all of it, or 0.
func (r *request) transact(ctx context.Context, id string, req *nodev1.TransactRequest) (*nodev1.TransactResponse, int16) {
	req.TransactionalId = offsetText(id, record.MaxTransactionalID)
	req.Ticket = r.conn.tickets.of(id).calls
	if req.GetCall() == nodev1.TransactRequest_CALL_ADD_OFFSETS {
		req.Ticket = r.conn.tickets.of(id).offsets
	}
	got := new(nodev1.TransactResponse)
	// A retry keeps the ticket. If the first attempt has run, the retry is refused, and the client repeats its request.
	_, err := r.offsetCall(ctx, leader.Repeatable, nodev1.Kafka_Transact_FullMethodName, req, got)
	r.conn.tickets.note(id, ticketPair{got.GetTicket(), got.GetOffsetsTicket()})
	return got, r.transactionCode(err, id)
}

// transactionCode returns the code for an error, as the request's API and version have it.
func (r *request) transactionCode(err error, id string) int16 {
	isOffsets := r.api.key == kmsg.TxnOffsetCommit
	knowsFenced := r.version >= 4 || r.version >= 2 && r.api.key != kmsg.InitProducerID && !isOffsets
	switch {
	case errors.Is(err, kerr.ConcurrentTransactions) && isOffsets: // clients do not retry that code here
		return kerr.CoordinatorLoadInProgress.Code
	case errors.Is(err, kerr.ConcurrentTransactions): // each new connection gets one, so it is no news for the log
		return kerr.ConcurrentTransactions.Code
	case errors.Is(err, kerr.ProducerFenced) && !knowsFenced:
		err = kafkaerr.New(kerr.InvalidProducerEpoch, "%v", err)
	}
	return r.code(err, id)
}

func (r *request) addPartitionsToTxn(ctx context.Context, req *kmsg.AddPartitionsToTxnRequest) (response, error) {
	call := &nodev1.TransactRequest{Call: nodev1.TransactRequest_CALL_ADD_PARTITIONS, ProducerId: req.ProducerID, Epoch: int32(req.ProducerEpoch)}
	resp := kmsg.NewPtrAddPartitionsToTxnResponse()
	var results []*int16
	for _, t := range req.Topics {
		partitions := make([]kmsg.AddPartitionsToTxnResponseTopicPartition, len(t.Partitions))
		resp.Topics = append(resp.Topics, kmsg.AddPartitionsToTxnResponseTopic{Topic: t.Topic, Partitions: partitions})
		topic := offsetName(t.Topic)
		for i, partition := range t.Partitions {
			partitions[i].Partition = partition
			results = append(results, &partitions[i].ErrorCode)
			if len(call.Partitions) <= record.MaxTransactionPartitions { // one more is enough for the leader's refusal
				call.Partitions = append(call.Partitions, &nodev1.GroupOffset{Topic: topic, Partition: partition})
			}
		}
	}
	got, failure := r.transact(ctx, req.TransactionalID, call)
	for i, code := range r.offsetCodes(got.GetRefusals(), len(results), req.TransactionalID) {
		if code == 0 && len(got.GetRefusals()) > 0 { // the leader has not seen this one, and enrols all or none
			code = kerr.OperationNotAttempted.Code
		}
		*results[i] = cmp.Or(failure, code)
	}
	return resp, nil
}

func (r *request) addOffsetsToTxn(ctx context.Context, req *kmsg.AddOffsetsToTxnRequest) (response, error) {
	resp := kmsg.NewPtrAddOffsetsToTxnResponse()
	_, resp.ErrorCode = r.transact(ctx, req.TransactionalID, &nodev1.TransactRequest{
		Call: nodev1.TransactRequest_CALL_ADD_PARTITIONS, ProducerId: req.ProducerID, Epoch: int32(req.ProducerEpoch),
		Offsets: &nodev1.CommitOffsetsRequest{Group: offsetName(req.Group)},
	})
	return resp, nil
}

func (r *request) endTxn(ctx context.Context, req *kmsg.EndTxnRequest) (response, error) {
	call := &nodev1.TransactRequest{Call: nodev1.TransactRequest_CALL_ABORT, ProducerId: req.ProducerID, Epoch: int32(req.ProducerEpoch)}
	if req.Commit {
		call.Call = nodev1.TransactRequest_CALL_COMMIT
	}
	resp := kmsg.NewPtrEndTxnResponse()
	_, resp.ErrorCode = r.transact(ctx, req.TransactionalID, call)
	return resp, nil
}

func (r *request) txnOffsetCommit(ctx context.Context, req *kmsg.TxnOffsetCommitRequest) (response, error) {
	commit := &nodev1.CommitOffsetsRequest{Group: offsetName(req.Group), Generation: req.Generation, MemberId: offsetName(req.MemberID)}
	if req.InstanceID != nil {
		commit.InstanceId = offsetName(*req.InstanceID)
	}
	resp := kmsg.NewPtrTxnOffsetCommitResponse()
	var results []*int16
	bytes := 0
	for _, t := range req.Topics {
		partitions := make([]kmsg.TxnOffsetCommitResponseTopicPartition, len(t.Partitions))
		resp.Topics = append(resp.Topics, kmsg.TxnOffsetCommitResponseTopic{Topic: t.Topic, Partitions: partitions})
		topic := offsetName(t.Topic)
		for i, p := range t.Partitions {
			partitions[i].Partition = p.Partition
			results = append(results, &partitions[i].ErrorCode)
			o := &nodev1.GroupOffset{Topic: topic, Partition: p.Partition, Offset: p.Offset}
			if p.Metadata != nil {
				o.Metadata = offsetText(*p.Metadata, record.MaxCommitMetadata)
			}
			commit.Offsets = append(commit.Offsets, o)
			bytes += len(o.GetTopic()) + len(o.GetMetadata())
		}
	}
	var got *nodev1.TransactResponse
	var failure int16
	if len(results) > record.MaxCommitOffsets || bytes > record.MaxCommitBytes {
		failure = r.code(errTooManyOffsets, req.TransactionalID)
	} else {
		got, failure = r.transact(ctx, req.TransactionalID, &nodev1.TransactRequest{
			Call: nodev1.TransactRequest_CALL_ADD_OFFSETS, ProducerId: req.ProducerID, Epoch: int32(req.ProducerEpoch), Offsets: commit,
		})
	}
	for i, code := range r.offsetCodes(got.GetRefusals(), len(results), req.Group) {
		*results[i] = cmp.Or(failure, code)
	}
	return resp, nil
}
