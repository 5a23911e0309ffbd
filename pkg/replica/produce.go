package replica

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/logd-io/logd/pkg/internal/wait"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/entry"
)

// Submit queues a batch. Batches of one caller are appended in the order of its
// calls. It never waits: an error is at once *NotLeaderError, ErrDraining,
// *OverloadedError, *DiskLowError or *record.InvalidError, and the batch then is certainly not
// appended; everything later comes through the Pending.
func (r *Replica) Submit(b Batch) (*Pending, error) {
	if err := checkBatch(&b); err != nil {
		return nil, err
	}
	e := r.engine.Load()
	if e == nil {
		return nil, &NotLeaderError{}
	}
	if r.draining.Load() || r.transfers.Load() > 0 {
		return nil, ErrDraining
	}
	if e.raft.State() != raft.Leader {
		return nil, e.notLeader()
	}
	if err := e.room(); err != nil && (b.Marks == nil || r.reserve.isSpent()) {
		return nil, err
	}
	if e.detector.doubted() {
		return nil, ErrDraining // it may be this node that is wrong
	}
	if (b.Parts != nil || b.Marks != nil) && !r.topics.IsEnabled() {
		if !r.View().IsLeader || r.topics.IsEnabled() {
			return nil, ErrDraining // a new leader has yet to apply its log
		}
		return nil, ErrTopicsDisabled
	}
	r.reserve.note(int64(b.recordBytes() + entry.MarksSize(b.Marks...)))
	return e.batch.submit(b)
}

// OffsetOf is where the record with a request key is, as far as this node has applied the
// log. The record may have been given up since.
func (r *Replica) OffsetOf(key [16]byte) (offset record.Offset, known bool) {
	e := r.engine.Load()
	if e == nil {
		return 0, false
	}
	return e.fsm.offsetOf(key)
}

// checkBatch refuses a batch that nodes could not apply. It counts the records although the
// server has done so: a wrong count would shift every later offset, on all nodes and for good.
func checkBatch(b *Batch) error {
	if b.Marks != nil {
		return entry.CheckMarks(b.Marks...)
	}
	if b.recordBytes() > entry.MaxBatchBytes {
		return &record.InvalidError{Field: "records", Why: fmt.Sprintf("%d bytes in one batch, more than %d", b.recordBytes(), entry.MaxBatchBytes)}
	}
	if b.Key != [16]byte{} && b.Count != 1 {
		return &record.InvalidError{Field: "request_key", Why: "a keyed batch holds one record"}
	}
	if b.FirstSeq+uint64(b.Count) < b.FirstSeq {
		return &record.InvalidError{Field: "first_sequence", Why: "sequences wrap around"}
	}
	if len(b.Parts) == 0 {
		b.Parts = nil
		return record.CheckBatch(b.Records, b.Count)
	}
	if len(b.Records) > 0 || b.Key != (record.Key{}) {
		return &record.InvalidError{Field: "parts", Why: "a batch with parts has neither records nor a request key of its own"}
	}
	for i := range b.Parts {
		if p := &b.Parts[i]; !p.Refused {
			if err := record.CheckBatch(p.Records, p.Count); err != nil {
				return err
			}
		}
	}
	return entry.CheckParts(b.Parts, b.Count)
}

// recordBytes returns the size of all records that the batch brings into the log.
func (b *Batch) recordBytes() int {
	size := len(b.Records)
	for i := range b.Parts {
		if !b.Parts[i].Refused {
			size += len(b.Parts[i].Records)
		}
	}
	return size
}

// visible returns how much of the log this node shows.
func (r *Replica) visible() record.Position { return record.Position(r.store.Log().Visible()) }

// WaitPosition waits, at most bound, until every record below position can be
// read here. *BehindError: not yet. *PositionUnknownError: this node leads, and
// no such record was ever acknowledged.
func (r *Replica) WaitPosition(ctx context.Context, position record.Position, bound time.Duration) error {
	if position <= r.visible() {
		return nil
	}
	if r.View().IsLeader {
		// A leader that lost its cluster without knowing must not say this. The
		// check costs a heartbeat, on a path that is an error anyway.
		ctx, cancel := context.WithTimeout(ctx, max(bound, r.cfg.Heartbeat))
		visible, err := r.ReadIndex(ctx)
		cancel()
		switch {
		case position <= r.visible():
			return nil
		case err == nil:
			return &PositionUnknownError{Visible: visible}
		}
	}
	bounded, cancel := context.WithTimeout(ctx, bound)
	defer cancel()
	err := r.store.Log().Wait(bounded, uint64(position-1))
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case bounded.Err() != nil:
		return &BehindError{Visible: r.visible()}
	default:
		return err
	}
}

// Drain refuses batches from now on, for good, and waits until none waits or is
// in flight.
func (r *Replica) Drain(ctx context.Context) error {
	r.draining.Store(true)
	e := r.engine.Load()
	if e == nil {
		r.publish(r.idleView())
		return nil
	}
	wait.Wake(e.changed)
	return e.batch.drained(ctx)
}

// SetLowest has all topics without an age of their own give up their records below
// the position off. Each node then removes what it can of its log. Only the leader may
// call it; retention.go does so by Config.Retain.
func (r *Replica) SetLowest(ctx context.Context, off uint64) error {
	e := r.engine.Load()
	if e == nil {
		return ErrNotRunning
	}
	return e.result(await(ctx, e.raft.Apply(entry.SetLowest(off), 0), e.done), "set lowest offset")
}

// result turns an error of Raft's into one of ours.
func (e *engine) result(err error, op string) error {
	switch {
	case err == nil:
		return nil
	case notSent(err):
		return e.notLeader()
	case errors.Is(err, raft.ErrLeadershipTransferInProgress):
		return ErrDraining
	case errors.Is(err, raft.ErrLeadershipLost), errors.Is(err, raft.ErrRaftShutdown):
		return fmt.Errorf("%s: %w", op, ErrOutcomeUnknown)
	default:
		return fmt.Errorf("%s: %w", op, err)
	}
}
