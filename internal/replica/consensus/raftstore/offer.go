package raftstore

import (
	"errors"
	"io"

	"github.com/logd-io/logd/pkg/commitlog"
)

// These methods serve other nodes, not Raft. After Close they return an error.

// Checkpoint returns the newest valid checkpoint at or below the given entry index. ok is false if there is none.
func (s *Store) Checkpoint(max uint64) (c Checkpoint, ok bool, err error) {
	c, state, err := s.OpenCheckpoint(max)
	if state == nil {
		return c, false, err
	}
	return c, true, state.Close()
}

// OpenCheckpoint is Checkpoint with the state, which the caller must close. The state is nil if there is no checkpoint.
// Reading a corrupt state fails before its end.
func (s *Store) OpenCheckpoint(max uint64) (c Checkpoint, _ io.ReadCloser, _ error) {
	s.gate.RLock()
	defer s.gate.RUnlock()
	if s.closed {
		return c, nil, commitlog.ErrClosed
	}
	list, _ := s.checkpoints.current()
	var errs []error
	for i := len(list) - 1; i >= 0; i-- {
		h := list[i]
		if h.index > max {
			continue
		}
		config, state, err := s.checkpoints.open(h)
		if err != nil {
			errs = append(errs, err) // corrupt, or removed in between: use an older one
			if s.checkpoints.find(h.id()) != nil {
				s.checkpoints.discard(h, err)
			}
			continue
		}
		return Checkpoint{Index: h.index, Term: h.term, Next: h.next, Bytes: h.bytes,
			Config: config, ConfigIndex: h.configIndex}, state, nil
	}
	return c, nil, errors.Join(errs...)
}

// RecheckCheckpoints makes the next use of each checkpoint verify it first, even if it is large and has verified before.
func (s *Store) RecheckCheckpoints() {
	list, _ := s.checkpoints.current()
	for _, h := range list {
		h.distrust()
	}
}

// StateBytes returns the size of the newest checkpoint's state, or 0.
func (s *Store) StateBytes() uint64 {
	if h := s.checkpoints.newest(); h != nil {
		return uint64(h.stateLen)
	}
	return 0
}

// Term returns the term that Raft has stored. It returns 0 if no term is stored, or if the stored term is
// corrupt. After corruption, the real term may thus be higher than the result.
func (s *Store) Term() uint64 {
	view := s.stable.view.Load()
	if view.bad != nil {
		return 0
	}
	return view.term
}

// SetStarting sets whether Raft is being started. During the start, an error because of corruption would
// make Raft panic, so the store ends Raft's goroutine instead.
func (s *Store) SetStarting(starting bool) {
	if starting {
		s.neededToStart.Store(0)
	}
	s.starting.Store(starting)
}

// HasFailed returns whether the store has had a fatal fault. If the store has ended a goroutine and HasFailed is false,
// the cause was corruption that can be repaired.
func (s *Store) HasFailed() bool { return s.dead.Load() }

// TakeInterrupted returns whether corruption has ended a goroutine of Raft since the last call. If so,
// that Raft has to be stopped.
func (s *Store) TakeInterrupted() bool { return s.interrupted.Swap(false) }
