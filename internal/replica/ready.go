package replica

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/replica/consensus/raftstore"
	"github.com/logd-io/logd/internal/wire/record"
)

const (
	// maxReadyLag is the longest that a ready follower may need to catch up. Commits would wait that long
	// for it if another node stopped.
	maxReadyLag = time.Second
	// catchUpTimeout limits how long a follower tries to get within maxReadyLag of the leader, counted from when it has
	// everything that was committed at its start. After that it is ready anyway, since under full load it may never get
	// that close.
	catchUpTimeout = 30 * time.Second
)

// goal is what a follower must have applied to be ready. It is set once per process, and also holds after a
// restart of Raft.
type goal struct {
	// committed is the first commit index that a leader sent, or 0. It may date from before this node
	// started, because a leader repeats requests that an absent node has not responded to.
	committed atomic.Uint64
	// position is the result of the last ReadIndex call that this node has made to a leader since it started. It is nil
	// while the node is still catching up (see catchUp).
	position atomic.Pointer[record.Position]
}

// catchUp sets this node's goal. It asks the leader for its committed position and catches up with that,
// until one such round takes no longer than maxReadyLag.
func (e *engine) catchUp() {
	if e.cfg.ReadIndex == nil || e.goal.position.Load() != nil {
		return
	}
	position, near, err := e.catchUpOnce(e.trans.Context())
	if err != nil {
		return // this run of Raft is over
	}
	ctx, cancel := context.WithTimeout(e.trans.Context(), catchUpTimeout)
	defer cancel()
	for !near && err == nil {
		var next record.Position
		next, near, err = e.catchUpOnce(ctx)
		if err == nil {
			position = next
		}
	}
	if e.trans.Context().Err() == nil && !e.ready.Load() {
		e.goal.position.Store(&position)
		wait.Wake(e.changed)
	}
}

// catchUpOnce asks the leader for its committed position and waits until that is readable here. near reports
// whether it took no longer than maxReadyLag.
func (e *engine) catchUpOnce(ctx context.Context) (position record.Position, near bool, err error) {
	asked := time.Now()
	position, err = e.fetchReadIndex(ctx)
	if err == nil && position > 0 {
		err = e.store.Log().Wait(ctx, uint64(position-1))
	}
	return position, time.Since(asked) <= maxReadyLag, err
}

const (
	// readIndexTimeout bounds one ReadIndex call of a starting node.
	readIndexTimeout = 2 * time.Second
	// minReadIndexPause and maxReadIndexPause are the shortest and the longest pause before the node repeats that call.
	minReadIndexPause = 100 * time.Millisecond
	maxReadIndexPause = 5 * time.Second
)

// fetchReadIndex asks the current leader for its ReadIndex until a leader responds or ctx ends. It returns 0 if this
// node becomes ready by leading.
func (e *engine) fetchReadIndex(ctx context.Context) (position record.Position, err error) {
	retry := time.NewTimer(0)
	defer retry.Stop()
	backoff := wait.Backoff{Min: minReadIndexPause, Max: maxReadIndexPause}
	asked := ""
	for !e.ready.Load() {
		changed := e.viewChanges()
		leader := e.lastView().LeaderID
		if leader != asked {
			backoff.Reset()
			asked = leader
		}
		if leader != "" && leader != e.cfg.ID {
			bounded, cancel := context.WithTimeout(ctx, readIndexTimeout)
			position, err := e.cfg.ReadIndex(bounded, leader)
			cancel()
			if err == nil {
				return position, nil
			}
			e.logger.Debug("the leader did not report its committed position", "node", e.cfg.ID, "leader", leader, "err", err)
			retry.Reset(backoff.Next())
		}
		select {
		case <-changed:
		case <-retry.C:
		case <-ctx.Done():
			return 0, context.Cause(ctx)
		}
	}
	return 0, nil
}

// onLeaderCommit records the commit index of an AppendEntries. A leader that has just started knows of no commit,
// and sends 0.
func (e *engine) onLeaderCommit(term, commit uint64) func() {
	// A deposed leader's commit index may be too low, and the node would call itself ready too early.
	if e.ready.Load() || term < e.term() {
		return nil
	}
	if commit > 0 {
		// Only the first index counts. Under load, a follower would never reach a goal that moves.
		e.goal.committed.CompareAndSwap(0, commit)
	}
	return func() { wait.Wake(e.changed) }
}

// isReady reports whether the node has everything that was committed at some moment since it
// started.
func (e *engine) isReady(leads bool) bool {
	if e.ready.Load() {
		return true
	}
	if !leads && !e.hasReachedGoal() {
		return false
	}
	e.fsm.mu.Lock() // ApplyBatch does this check for later entries
	defer e.fsm.mu.Unlock()
	if err := e.fsm.checkClusterID(); err != nil {
		e.fail(err)
		return false
	}
	if p := e.probe; p != nil && p.Ready != nil {
		p.Ready(e.nextPosition())
	}
	e.ready.Store(true)
	return true
}

// hasReachedGoal reports whether a follower has applied its goal.
func (e *engine) hasReachedGoal() bool {
	if !e.hasAppliedFirstCommit() {
		return false
	}
	if e.cfg.ReadIndex == nil {
		return true
	}
	position := e.goal.position.Load()
	return position != nil && e.nextPosition() >= *position
}

// hasAppliedFirstCommit reports whether a follower has applied goal.committed.
func (e *engine) hasAppliedFirstCommit() bool {
	committed := e.goal.committed.Load()
	return committed != 0 && e.raft.CommitIndex() >= committed && e.hasAppliedTo(committed)
}

// hasAppliedTo reports whether the state machine has applied everything up to index, which is committed.
// Raft's own entries, such as no-ops, count as applied.
func (e *engine) hasAppliedTo(index uint64) bool {
	log := e.store.Log()
	for i := index; i > e.fsm.applied.Load() && i > log.Start().Index; i-- {
		entry, err := log.Entry(i)
		if err != nil || raftstore.IsForMachine(raft.LogType(entry.Type)) {
			return false
		}
	}
	return true
}
