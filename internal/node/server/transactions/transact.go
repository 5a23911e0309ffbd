// Package transactions serves the calls of Kafka's transactional producers, and shows their transactions to operators. Only the
// leader serves them. The state machine makes every decision that depends on the state of a transaction.
package transactions

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/logd-io/logd/internal/node/authz"
	"github.com/logd-io/logd/internal/node/server/call"
	"github.com/logd-io/logd/internal/node/server/commits"
	"github.com/logd-io/logd/internal/node/server/progress"
	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/kafkaerr"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

// Replica is what the service needs of a replica.Replica.
type Replica interface {
	Transact(ctx context.Context, c entry.TransactionCall) (replica.Result, error)
	ReadState(read func(*machine.Machine)) (ok bool)
	MaxTransactionTimeout() time.Duration
}

// Service handles the calls.
type Service struct {
	Replica  Replica
	Catalog  *catalog.Catalog
	Progress *progress.Tracker
	Commits  *commits.Service
	Clock    func() time.Time
}

// producerCall is one call of a producer.
type producerCall struct {
	*Service
	by    call.Caller
	entry entry.TransactionCall
	resp  nodev1.TransactResponse
}

// Transact makes one call of a producer, in one entry.
func (svc *Service) Transact(ctx context.Context, req *nodev1.TransactRequest) (*nodev1.TransactResponse, error) {
	c := &producerCall{Service: svc, by: call.CallerOf(ctx)}
	c.entry = entry.TransactionCall{ID: string(req.GetTransactionalId()), Ticket: req.GetTicket()}
	c.entry.Owner = replica.Client{Principal: c.by.Principal}.HashPrincipal()
	if id, epoch := req.GetProducerId(), req.GetEpoch(); id >= 0 {
		// A client may name the id 0 or a negative epoch. Neither must pass for the absence of a producer, nor match a real one.
		c.entry.Producer = entry.Producer{ID: id, Epoch: uint16(epoch)}
		if id == 0 || epoch < 0 {
			c.entry.Producer.Epoch = math.MaxUint16
		}
	}
	var err error
	c.resp.Error, err = call.SplitGroupError(c.run(ctx, req))
	return &c.resp, err
}

func (c *producerCall) run(ctx context.Context, req *nodev1.TransactRequest) error {
	if n := len(c.entry.ID); n == 0 || n > record.MaxTransactionalID {
		return kafkaerr.New(kerr.InvalidRequest, "the transactional id %.40q must have 1 to %d bytes", c.entry.ID, record.MaxTransactionalID)
	}
	if err := c.by.PermitTransaction(c.entry.ID); err != nil {
		return err
	}
	switch req.GetCall() {
	case nodev1.TransactRequest_CALL_INIT_PRODUCER:
		return c.initProducer(ctx, time.Duration(req.GetTimeoutMs())*time.Millisecond)
	case nodev1.TransactRequest_CALL_ADD_PARTITIONS:
		return c.addPartitions(ctx, req)
	case nodev1.TransactRequest_CALL_ADD_OFFSETS:
		return c.addOffsets(ctx, req.GetOffsets())
	case nodev1.TransactRequest_CALL_COMMIT:
		_, err := c.commitEntry(ctx, entry.CommitTransaction)
		return err
	case nodev1.TransactRequest_CALL_ABORT:
		_, err := c.commitEntry(ctx, entry.AbortTransaction)
		return err
	default:
		return apierr.Invalid{Field: "call", Why: "this node does not know it"}
	}
}

func (c *producerCall) initProducer(ctx context.Context, timeout time.Duration) error {
	limit := c.Replica.MaxTransactionTimeout()
	if timeout <= 0 || timeout > limit {
		// A follower's setting does not count.
		if err := c.Progress.ConfirmLeader(ctx); err != nil {
			return err
		}
		if limit == 0 {
			return kafkaerr.New(kerr.TransactionalIDAuthorizationFailed, "this cluster refuses transactions; set transactions.max_timeout above 0")
		}
		return kafkaerr.New(kerr.InvalidTransactionTimeout, "the timeout is %v, and must be above 0 and at most %v; "+
			"change the producer's transaction.timeout.ms, or the nodes' transactions.max_timeout", timeout, limit)
	}
	c.entry.Timeout = timeout
	_, err := c.commitEntry(ctx, entry.InitProducer)
	return err
}

var errNotAttempted = kafkaerr.New(kerr.OperationNotAttempted, "another partition of the request was refused")

// addPartitions enrols all partitions or none.
func (c *producerCall) addPartitions(ctx context.Context, req *nodev1.TransactRequest) error {
	if req.GetOffsets() != nil {
		if _, _, err := c.by.PermitGroup(req.GetOffsets().GetGroup()); err != nil {
			return asGroupError(err)
		}
	}
	partitions := req.GetPartitions()
	causes := make([]error, len(partitions))
	rowOf := commits.PermittedRows(c.by, authz.Produce)
	for i, p := range partitions {
		var row string
		row, causes[i] = rowOf(p)
		c.entry.Partitions = append(c.entry.Partitions, row)
	}
	if c.refusePartitions(causes) {
		return nil
	}
	if len(partitions) > record.MaxTransactionPartitions || c.entry.Size() > entry.MaxBatchBytes {
		return c.refusal(machine.TransactionTooLarge)
	}
	verdicts, err := c.commitEntry(ctx, entry.AddPartitions)
	for i, v := range verdicts {
		causes[i] = enrolmentRefusal(c.entry.Partitions[i], v)
	}
	if c.refusePartitions(causes) {
		return nil
	}
	return err
}

// refusePartitions refuses all partitions if any has a cause, and reports whether it has done so.
func (c *producerCall) refusePartitions(causes []error) bool {
	if cmp.Or(causes...) == nil {
		return false
	}
	for i, cause := range causes {
		c.resp.Refusals = commits.AddRefusal(c.resp.Refusals, i, cmp.Or(cause, errNotAttempted))
	}
	return true
}

func enrolmentRefusal(row string, v machine.Verdict) error {
	switch v {
	case machine.Accepted:
		return nil
	case machine.NotFound:
		topic, partition, _ := record.SplitPartition(row)
		return kafkaerr.New(kerr.UnknownTopicOrPartition, "topic %q does not exist, or has no partition %d", topic, partition)
	case machine.Restoring: // the code after which all clients retry
		return kafkaerr.New(kerr.ConcurrentTransactions, "%v", &replica.TopicError{Topic: row, Verdict: v})
	case machine.Mirrored, machine.Sealed:
		return kafkaerr.New(kerr.PolicyViolation, "topic %q is a mirror's copy, or is sealed for a promotion; write to the other cluster", row)
	}
	return kafkaerr.New(kerr.PolicyViolation, "%v", &replica.TopicError{Topic: row, Verdict: v})
}

func (c *producerCall) addOffsets(ctx context.Context, req *nodev1.CommitOffsetsRequest) error {
	pending, err := c.Commits.PrepareCommit(ctx, req)
	if err != nil {
		return asGroupError(err)
	}
	var verdicts []machine.Verdict
	if len(pending.Offsets) > 0 {
		c.entry.Offsets = &pending.GroupCommit
		verdicts, err = c.commitEntry(ctx, entry.AddOffsets)
	}
	c.resp.Refusals = pending.Refusals(verdicts)
	return err
}

// asGroupError keeps the denial of a group from reaching the client as that of its transactional id.
func asGroupError(err error) error {
	if errors.As(err, new(apierr.PermissionDenied)) {
		return kafkaerr.New(kerr.GroupAuthorizationFailed, "%s", kafkaerr.Message(err))
	}
	return err
}

// commitEntry commits the call, and returns the verdicts on its partitions or offsets.
func (c *producerCall) commitEntry(ctx context.Context, op entry.TransactionOp) ([]machine.Verdict, error) {
	c.entry.Op = op
	res, err := c.Replica.Transact(ctx, c.entry)
	if err != nil {
		return nil, err
	}
	c.resp.ProducerId = res.Call.Producer.ID
	c.resp.Epoch = int32(res.Call.Producer.Epoch)
	c.resp.Ticket = res.Call.Tickets.Calls
	c.resp.OffsetsTicket = res.Call.Tickets.Offsets
	return res.Marks, c.refusal(res.Call.Verdict)
}

// refusal returns the error for a verdict on the call. The proxy adapts its code to the request's version.
func (c *producerCall) refusal(v machine.Verdict) error {
	id := fmt.Sprintf("transactional id %.100q", c.entry.ID)
	switch v {
	case machine.Accepted:
		return nil
	case machine.OldTicket, machine.Stale:
		return kafkaerr.New(kerr.ConcurrentTransactions, "%s was last used on another connection, or this request is late; retry", id)
	case machine.Fenced:
		return kafkaerr.New(kerr.ProducerFenced, "another producer has taken %s; give each its own", id)
	case machine.PreviousEpoch:
		code := kerr.InvalidProducerEpoch
		if len(c.entry.Partitions) > 0 {
			code = kerr.UnknownProducerID // a send fails, and Java can abort. The other code would end its producer
		}
		return kafkaerr.New(code, "the transaction of %s was aborted by its timeout or by an operator; "+
			"abort it or initialize the producer again, and raise transaction.timeout.ms if it needs longer", id)
	case machine.UnknownProducer:
		return kafkaerr.New(kerr.InvalidProducerIDMapping, "%s does not have producer %d; initialize the producer again", id, c.entry.Producer.ID)
	case machine.NotInTransaction:
		return kafkaerr.New(kerr.InvalidTxnState, "%s has no open transaction to %s", id, c.entry.Op)
	case machine.TransactionTooLarge:
		return kafkaerr.New(kerr.PolicyViolation, "a transaction may have %d partitions and %d offsets, whose names take at most %d KiB; use smaller ones",
			record.MaxTransactionPartitions, record.MaxCommitOffsets, record.MaxCommitBytes>>10)
	case machine.TransactionsFull:
		return kafkaerr.New(kerr.NotCoordinator, "open transactions have %d partitions and offsets, or this principal's 80%% of those; "+
			"retry when some have ended, which 'logd transaction list' shows", machine.MaxEnrolments)
	}
	return kafkaerr.New(kerr.PolicyViolation, "%s: %v", id, v)
}
