package replica

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/replica/leader/admit"
	"github.com/logd-io/logd/internal/replica/leader/batcher"
	"github.com/logd-io/logd/internal/replica/leader/space"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

// BorrowBytes is the size from which Batch.IsBorrowed pays.
const BorrowBytes = batcher.BorrowBytes

// LegacyBatch returns a batch with one part for the default topic, in the layout from before topics. The service log.v1.Log writes it.
func LegacyBatch(count uint32, records []byte, timestamp int64) Batch {
	return Batch{
		Legacy: true, Count: count, Timestamp: timestamp,
		Parts: []record.Part{{Topic: record.DefaultTopic, Count: count, Records: records}},
	}
}

// Submit queues a batch and does not wait for its commit. Batches of one caller are appended in the order of its calls.
// After an error the call has certainly appended nothing. The PendingBatch reports every later outcome.
func (r *Replica) Submit(b Batch) (*PendingBatch, error) { return r.submitter.Submit(b) }

func (r *Replica) newSubmitter() *admit.Submitter {
	return admit.New(admit.Config{
		Leader:        r.leaderForBatches,
		HasAppliedLog: r.hasAppliedLog,
		Stamp:         func() int64 { return r.clock.Read().Stamp.UnixNano() },
		Transaction:   r.transactionOf,
		Catalog:       r.topics, Consumers: r.consumers, Reserve: r.reserve, Logger: r.logger, Registerer: r.cfg.Registerer,
	})
}

// hasAppliedLog implements admit.Config.HasAppliedLog. It does not ask the View, which lags: that may still show the node's
// previous term as leader, or not yet the current one.
func (r *Replica) hasAppliedLog() bool {
	e := r.engine.Load()
	return e != nil && e.isLeaderIn(e.leaderTerm.Load())
}

// leaderForBatches implements admit.Config.Leader.
func (r *Replica) leaderForBatches() (admit.Leader, error) {
	e := r.engine.Load()
	if e == nil {
		return nil, &NotLeaderError{}
	}
	// Raft would end this batch with an unknown outcome at the transfer, and a drain might never finish.
	if r.draining.Load() || r.transfers.Load() > 0 {
		return nil, apierr.Draining{}
	}
	if e.raft.State() != raft.Leader {
		return nil, e.notLeader()
	}
	if !e.isMigrated() {
		return nil, apierr.Draining{} // the old rules would apply the batch; see awaitMigration
	}
	return admitLeader{e}, nil
}

// admitLeader adapts an engine to admit.Leader.
type admitLeader struct{ e *engine }

func (l admitLeader) CheckEmptyLog() error { return l.e.checkEmptyLog() }

func (l admitLeader) CheckSpace(isForConsumers bool) error {
	if isForConsumers {
		return l.e.space.CheckForConsumers()
	}
	return l.e.space.Check()
}

func (l admitLeader) IsInDoubt() bool { return l.e.detector.IsInDoubt() }

func (l admitLeader) Queue(b Batch) (*PendingBatch, error) { return l.e.batch.Submit(b) }

func (l admitLeader) QueueProgress(p batcher.Progress) (*PendingBatch, error) {
	return l.e.batch.SubmitProgress(p)
}

func (e *engine) newSpaceGuard() *space.Guard {
	return &space.Guard{
		Reserve: e.reserve, Followers: e.followers, Catalog: e.topics, Shortage: e.packer.Shortage, Refused: e.metrics.diskRefused,
		Voters:     func() []string { return votersOf(e.peers()) },
		IsEvicting: e.cfg.Bucket.Store != nil && e.cfg.Bucket.LocalBytes > 0,
		Refusal:    diskLowError,
	}
}

// diskRetryAfter is the retry hint for a producer that is refused for low disk space.
const diskRetryAfter = time.Second

func diskLowError(s space.Shortfall) error {
	return &DiskLowError{
		Low: s.Low, Silent: s.Silent, Holder: s.TopicToTrim, Missing: s.Missing, PackingLacks: s.PackingLacks, RetryAfter: diskRetryAfter,
	}
}

// AwaitPacking delays a producer while packing is so far behind that the log would fill the disks. It waits for at
// most a second, or until ctx ends. Submit never waits, so acknowledgements, commits and the leader's own records are exempt.
func (r *Replica) AwaitPacking(ctx context.Context, bytes int) {
	if p := r.Packer(); p != nil && bytes > 0 {
		p.Throttle(ctx, r.submitter.LessSavings(bytes)) // the packer's rate counts the bytes of segments
	}
}

// ThrottledBytes returns the size of parts for AwaitPacking. Deletions do not count, since they free space.
func ThrottledBytes(parts []record.Part) (bytes int) { return space.ThrottledBytes(parts) }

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

// WaitPosition waits until every record below the position can be read on this node. The error is an apierr.Behind if
// that takes longer than the given duration. It is an apierr.PositionUnknown if this node leads and no such record was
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
			return apierr.PositionUnknown{Visible: uint64(next)}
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
		return apierr.Behind{Visible: uint64(r.nextPosition())}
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
