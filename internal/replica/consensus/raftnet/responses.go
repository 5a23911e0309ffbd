package raftnet

import (
	"maps"
	"sync"
	"sync/atomic"

	"github.com/logd-io/logd/internal/base/wait"
)

// Answers records which peers confirm a leader during one round of confirmation. A peer counts if it accepts an
// AppendEntries of the leader's term that was started after the round began. A linearizable read needs a majority of
// such responses (I16). Outside a round, the cost is one or two atomic loads per AppendEntries.
type Answers struct {
	Answered chan struct{} // capacity 1: a peer responded

	begun atomic.Uint64 // rounds begun: a request that saw n of them was started after the n-th began
	open  atomic.Uint64 // number of the round in flight, 0: none

	mu   sync.Mutex
	term uint64          // the term of the round in flight; guarded by mu
	from map[string]bool // peers that responded in it; guarded by mu
}

// NewAnswers returns Answers with no round in progress.
func NewAnswers() *Answers { return &Answers{Answered: make(chan struct{}, 1)} }

// Begin starts a round for the given term, in which this node leads.
func (s *Answers) Begin(term uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.term = term
	s.from = make(map[string]bool)
	s.open.Store(s.begun.Add(1))
}

// End ends the round.
func (s *Answers) End() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.from = nil
	s.open.Store(0)
}

// started returns the number of rounds begun so far. The sender of an AppendEntries calls it before sending, and
// passes the result to Answers.acknowledged.
func (s *Answers) started() uint64 { return s.begun.Load() }

// acknowledged records that peer id accepted an AppendEntries of that term.
func (s *Answers) acknowledged(id string, term, started uint64) {
	n := s.open.Load()
	if n == 0 || started < n {
		// The peer may have accepted a request from before the read, and then have elected another leader (I16).
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	// A later round may have begun since the first check, and the request is too old for it.
	if s.open.Load() == n && s.term == term {
		s.from[id] = true
		wait.Wake(s.Answered)
	}
}

// Peers returns the peers that have responded in the round in flight.
func (s *Answers) Peers() map[string]bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	ids := make(map[string]bool, len(s.from))
	maps.Copy(ids, s.from)
	return ids
}
