package replica

import (
	"context"
	"time"

	"github.com/logd-io/logd/internal/replica/leader/batcher"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
)

// maxOutcomeAttempts is how often the leader writes the outcome of one call. An outcome is outdated only if the entry before
// it has changed the transaction's offsets, or if a new leader has yet to apply its log.
const maxOutcomeAttempts = 3

// SetMaxTransactionTimeout sets the longest timeout that a Kafka producer gets while this node leads. 0 refuses transactions.
// Producers that have begun keep theirs.
func (r *Replica) SetMaxTransactionTimeout(d time.Duration) { r.maxTransactionTimeout.Store(int64(d)) }

// MaxTransactionTimeout returns the value of SetMaxTransactionTimeout.
func (r *Replica) MaxTransactionTimeout() time.Duration {
	return time.Duration(r.maxTransactionTimeout.Load())
}

// Transact commits a call about a transaction. It sets the call's time, and the outcome of a producer's call. Result.Call has
// the verdict, and Result.Marks one for each partition or offset. The errors are those of Submit and PendingBatch.Wait.
func (r *Replica) Transact(ctx context.Context, c entry.TransactionCall) (Result, error) {
	for attempt := 1; ; attempt++ {
		p, err := r.submitCall(c)
		if err != nil {
			return Result{}, err
		}
		res, err := p.Wait(ctx)
		if err != nil || res.Call.Verdict != machine.Stale || attempt == maxOutcomeAttempts {
			return res, err
		}
	}
}

func (r *Replica) submitCall(c entry.TransactionCall) (*PendingBatch, error) {
	c.Time = r.stamp()
	if c.ID != "" {
		r.ReadState(func(m *machine.Machine) { c.Outcome = m.OutcomeFor(&c) })
	}
	return r.submitter.SubmitProgress(batcher.TransactionCall(&c))
}

// ReadState calls read with the state machine, which applies no entry meanwhile. So read must be quick, and must not keep the
// machine. The catalog shows the same entries by then. While Raft restarts, ReadState returns false instead.
//
// It is for the tables that only the leader reads, and that the catalog therefore does not copy.
func (r *Replica) ReadState(read func(*machine.Machine)) (ok bool) {
	e := r.engine.Load()
	if e == nil {
		return false
	}
	e.readState(read)
	return true
}

func (e *engine) readState(read func(*machine.Machine)) {
	defer e.fsm.UnlockMachine()
	read(e.fsm.LockMachine())
}

// transactionOf implements admit.Config.Transaction.
func (r *Replica) transactionOf(id string) (t record.Transaction) {
	r.ReadState(func(m *machine.Machine) {
		x, _ := m.TransactionalID(id)
		t = x.Transaction()
	})
	return t
}

// submitOwnCall queues a call that the leader makes itself. It skips the checks of SubmitProgress, so that a full disk does not keep a
// transaction open: no floor could free space behind it.
func (e *engine) submitOwnCall(c entry.TransactionCall) (*PendingBatch, error) {
	c.Time = e.stamp()
	return e.batch.SubmitProgress(batcher.TransactionCall(&c))
}
