package replica

import (
	"cmp"
	"context"
	"time"

	"github.com/hashicorp/raft"

	"github.com/logd-io/logd/internal/wait"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/batcher"
	"github.com/logd-io/logd/pkg/replica/entry"
	"github.com/logd-io/logd/pkg/replica/pack"
)

// BorrowBytes is the size from which Batch.IsBorrowed pays.
const BorrowBytes = batcher.BorrowBytes

// Submit queues a batch and does not wait for its commit. Batches of one caller are appended in the order of its calls.
// After an error (*NotLeaderError, ErrDraining, *OverloadedError, *DiskLowError, *EmptyLogError, *GrowthError,
// *UnknownProducerError, *ReusedError or *record.InvalidError) the call has certainly appended nothing. The PendingBatch
// reports every later outcome.
func (r *Replica) Submit(b Batch) (*PendingBatch, error) { return r.submit(b, maxKeyRetries) }

// submit is Submit for a batch whose groups may be submitted again so many times. See guardKeys.
func (r *Replica) submit(b Batch, keyRetries int) (*PendingBatch, error) {
	if err := b.Check(); err != nil {
		return nil, err
	}
	e := r.engine.Load()
	if e == nil {
		return nil, &NotLeaderError{}
	}
	// Raft would end this batch with an unknown outcome at the transfer, and a drain might never finish.
	if r.draining.Load() || r.transfers.Load() > 0 {
		return nil, ErrDraining
	}
	if e.raft.State() != raft.Leader {
		return nil, e.notLeader()
	}
	if err := e.gateBatch(&b); err != nil {
		return nil, err
	}
	if err := e.checkEmptyLog(); err != nil {
		return nil, err
	}
	checkSpace := e.space.check
	// On a low disk, consumers must still finish their records, or each would be delivered again and again.
	if b.Marks != nil || b.Offsets != nil {
		checkSpace = e.space.checkForConsumers
	}
	if err := checkSpace(); err != nil {
		return nil, err
	}
	if e.detector.IsInDoubt() {
		return nil, ErrDraining // this node's state may be the wrong one
	}
	if err := r.admitKeys(&b); err != nil {
		return nil, err
	}
	for at, group := range record.Groups(b.Parts) {
		if done := group[0].Done; done != nil {
			resolveErr := r.consumers.ResolveOutput(done)
			voidErr := r.voidErasedRedrive(done)
			if err := cmp.Or(resolveErr, voidErr); pack.InBucket(err) != nil {
				b.Refuse(at, len(group), err) // the other groups may be from other clients
			} else if err != nil {
				return nil, err
			}
		}
	}
	if err := r.guardKeys(&b, keyRetries); err != nil {
		return nil, err
	}
	r.earlyWriters.mu.RLock()
	defer r.earlyWriters.mu.RUnlock()
	if b.IsKafka() {
		r.prepareKafka(&b)
	} else if err := r.addWriters(&b); err != nil {
		return nil, err
	}
	b.Spread(r.topics)
	if err := r.addEchoes(&b); err != nil {
		return nil, err
	}
	// Between two measurements of the disk, fast producers could otherwise use up the whole reserve.
	r.reserve.Note(int64(b.RecordBytes() + entry.MarksSize(b.Marks...)))
	return e.batch.Submit(b)
}

// roundTime returns how long a large round may take (I39). A follower responds to no heartbeat while it stores one, and
// its request times out after two seconds.
func roundTime(heartbeat time.Duration) time.Duration { return min(heartbeat/2, time.Second/2) }

// IsBacklogged reports whether writers that can wait should submit little. More batches would only delay or crowd out
// other writers, and all that is queued is still written once the disk is low.
func (r *Replica) IsBacklogged() bool {
	e := r.engine.Load()
	if e == nil {
		return false
	}
	limit := min(2*batcher.MaxRoundBytes, r.cfg.MaxInFlightBytes/4)
	if _, reserve, _ := r.reserve.State(); reserve > 0 {
		limit = min(limit, int64(reserve/8))
	}
	return e.batch.Load() >= limit
}

// WaitPosition waits until every record below the position can be read on this node. The error is a *BehindError if
// that takes longer than the given duration. It is a *PositionUnknownError if this node leads and no such record was
// ever acknowledged.
func (r *Replica) WaitPosition(ctx context.Context, position record.Position, timeout time.Duration) error {
	if position <= r.nextPosition() {
		return nil
	}
	if r.View().IsLeader {
		// A leader that was deposed without knowing it must not call the position unknown. The check costs
		// a heartbeat, but only on a path that fails anyway.
		ctx, cancel := context.WithTimeout(ctx, max(timeout, r.cfg.Heartbeat))
		next, err := r.ReadIndex(ctx)
		cancel()
		switch {
		case position <= r.nextPosition():
			return nil
		case err == nil:
			return &PositionUnknownError{Next: next}
		}
	}
	bounded, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	err := r.store.Log().Wait(bounded, uint64(position-1))
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case bounded.Err() != nil:
		return &BehindError{Next: r.nextPosition()}
	default:
		return err
	}
}

// Drain refuses all further batches, and waits until none is queued or in flight.
func (r *Replica) Drain(ctx context.Context) error {
	r.draining.Store(true)
	e := r.engine.Load()
	if e == nil {
		r.publish(r.idleView())
		return nil
	}
	wait.Wake(e.changed)
	return e.batch.WaitDrained(ctx)
}
