package replica

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/replica/consensus/election"
	"github.com/logd-io/logd/internal/replica/consensus/raftnet"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

// ReadIndex returns, on the leader, the position that a read starting now must see. Every record that any node
// acknowledged or served before the call lies below that position. ReadIndex costs a heartbeat to a majority, which
// concurrent calls share. It blocks until a majority has responded and the position is applied here, or ctx ends. The
// error is a *NotLeaderError if this node does not lead, or stops leading.
//
// The leader reads its commit index, and then confirms with a majority, itself included, that it still
// leads. Only successful AppendEntries of its term that *started after* the read count: the response to an
// older one may have been in transit while the others elected a new leader. raft.VerifyLeader counts older
// ones too, so it serves only to make Raft send heartbeats at once.
func (r *Replica) ReadIndex(ctx context.Context) (position record.Position, err error) {
	e := r.engine.Load()
	if e == nil {
		return 0, &NotLeaderError{}
	}
	return e.readIndex(ctx)
}

func (e *engine) readIndex(ctx context.Context) (position record.Position, err error) {
	if e.raft.State() != raft.Leader {
		return 0, e.notLeader()
	}
	if e.detector.IsInDoubt() {
		return 0, apierr.Draining{} // this node's state may be the wrong one
	}
	index, err := e.reads.rounds.Do(ctx)
	if err == nil {
		err = e.awaitApplied(ctx, index)
	}
	switch {
	case errors.Is(err, wait.ErrClosed):
		return 0, e.notLeader()
	case err != nil:
		return 0, err
	}
	position = e.nextPosition()
	if !e.isRunning() {
		return 0, e.notLeader() // Raft has restarted: the position is too low until the log is replayed
	}
	return position, nil
}

// readRound confirms this node's leadership for the calls that share it, and returns the commit index that
// they must see.
func (e *engine) readRound(ctx context.Context, calls int) (index uint64, err error) {
	began := time.Now()
	term, err := e.awaitLeaderTerm(ctx)
	if err != nil {
		return 0, err
	}
	e.reads.responses.Begin(term)
	defer e.reads.responses.End()
	index = e.raft.CommitIndex()
	e.raft.VerifyLeader() // the transport sees which peers respond
	for {
		changed := e.viewChanges()
		switch {
		case !e.isLeaderIn(term):
			// The majority includes this node, so it must still lead.
			return 0, e.notLeader()
		case e.hasMajority(e.reads.responses.Peers()):
			e.metrics.reads.Observe(float64(calls))
			e.metrics.readSeconds.Observe(time.Since(began).Seconds())
			return index, nil
		}
		select {
		case <-e.reads.responses.Answered:
		case <-changed:
		case <-ctx.Done():
			return 0, context.Cause(ctx)
		case <-e.done:
			return 0, e.notLeader()
		}
	}
}

// isLeaderIn reports whether this node leads in that term.
func (e *engine) isLeaderIn(term uint64) bool {
	return e.term() == term && e.raft.State() == raft.Leader && e.term() == term
}

// awaitLeaderTerm returns the term in which this node leads. It waits until an entry of that term is applied. Until
// then, the commit index may be below what earlier leaders acknowledged.
func (e *engine) awaitLeaderTerm(ctx context.Context) (uint64, error) {
	for {
		changed := e.viewChanges()
		term := e.term()
		switch {
		case !e.isLeaderIn(term) && term == e.term():
			return 0, e.notLeader()
		case e.isLeaderIn(term) && e.leaderTerm.Load() == term:
			return term, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return 0, context.Cause(ctx)
		case <-e.done:
			return 0, e.notLeader()
		}
	}
}

// hasMajority reports whether this node and the voters that responded are a majority.
func (e *engine) hasMajority(responded map[string]bool) bool {
	voters, have := 0, 0
	for _, p := range e.peers() {
		// A non-voter's response does not keep the voters from electing another leader.
		if !p.Voter {
			continue
		}
		voters++
		if p.ID == e.cfg.ID || responded[p.ID] {
			have++
		}
	}
	return have >= election.Quorum(voters)
}

// awaitApplied waits until the state machine has applied everything up to index.
func (e *engine) awaitApplied(ctx context.Context, index uint64) error {
	for !e.hasAppliedTo(index) {
		moved := e.reads.nextApplied()
		// The last entry may have been applied just before the channel was taken, and then nothing would close it.
		if e.hasAppliedTo(index) {
			return nil
		}
		select {
		case <-moved:
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-e.done:
			return e.notLeader()
		}
	}
	return nil
}

// reads is the state of linearizable reads in one run of Raft: their rounds, the nodes that responded in the
// current round, and a signal for applied entries. Without reads, it costs one atomic load per batch of
// applied entries.
type reads struct {
	rounds     *wait.Rounds[uint64]
	responses  *raftnet.Answers
	hasWaiters atomic.Bool // a read waits for entries to be applied

	mu      sync.Mutex
	applied chan struct{} // closed by the next batch applied; nil while no read waits; guarded by mu
}

func newReads(run func(context.Context, int) (uint64, error)) *reads {
	return &reads{rounds: wait.NewRounds(run), responses: raftnet.NewAnswers()}
}

// nextApplied returns a channel that is closed when more entries are applied. Take the channel before checking
// the applied index, so that no change is missed.
func (s *reads) nextApplied() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.applied == nil {
		s.applied = make(chan struct{})
		s.hasWaiters.Store(true)
	}
	return s.applied
}

// wakeWaiters wakes the waiting reads. It runs after every batch of applied entries.
func (s *reads) wakeWaiters() {
	if !s.hasWaiters.Load() {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.applied != nil {
		close(s.applied)
		s.applied = nil
		s.hasWaiters.Store(false)
	}
}
