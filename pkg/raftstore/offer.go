package raftstore

import (
	"errors"

	"github.com/logd-io/logd/pkg/commitlog"
)

// These methods answer other nodes, not Raft. After Close they return an error.

// Checkpoint returns the newest valid checkpoint at or below the given entry index. ok is false if there is none.
func (s *Store) Checkpoint(max uint64) (c Installed, ok bool, err error) {
	s.gate.RLock()
	defer s.gate.RUnlock()
	if s.closed {
		return c, false, commitlog.ErrClosed
	}
	list, _ := s.checks.snapshot()
	var errs []error
	for i := len(list) - 1; i >= 0; i-- {
		h := list[i]
		if h.index > max {
			continue
		}
		config, state, err := s.checks.read(h)
		if err != nil {
			errs = append(errs, err) // damaged, or removed in between: use an older one
			if s.checks.find(h.id()) != nil {
				s.checks.discard(h, err)
			}
			continue
		}
		return Installed{Index: h.index, Term: h.term, Next: h.next, Bytes: h.bytes,
			Config: config, ConfigIndex: h.configIndex, State: state}, true, nil
	}
	return c, false, errors.Join(errs...)
}

// Term returns the term that Raft has stored. It returns 0 if there is none or if it cannot be
// read: then only a lower bound is known.
func (s *Store) Term() uint64 {
	sh := s.stable.shown.Load()
	if sh.bad != nil {
		return 0
	}
	return sh.term
}

// Starting sets whether Raft is being started. During the start, an error because of damage would
// make Raft panic, so the store ends Raft's goroutine instead.
func (s *Store) Starting(yes bool) { s.starting.Store(yes) }

// HasFailed returns whether the store has had a fatal fault. If the store has ended a goroutine and HasFailed is false,
// the cause was damage that can be repaired.
func (s *Store) HasFailed() bool { return s.dead.Load() }

// TakeInterrupted returns whether damage has ended a goroutine of Raft since the last call. If so,
// that Raft has to be stopped.
func (s *Store) TakeInterrupted() bool { return s.interrupted.Swap(false) }
