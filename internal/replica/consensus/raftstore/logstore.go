package raftstore

import (
	"errors"
	"fmt"
	"runtime"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/logd-io/logd/pkg/commitlog"
)

// IsMonotonic returns false. Raft empties a monotonic store after every snapshot that it
// installs, including valid entries.
func (s *Store) IsMonotonic() bool { return false }

// FirstIndex returns the first entry of the log, or 0 if it is empty.
func (s *Store) FirstIndex() (uint64, error) {
	s.enter()
	defer s.leave()
	if first := s.log.First(); first <= s.log.Last() {
		return first, nil
	}
	return 0, nil
}

// LastIndex returns the last entry of the log. If the log is empty, it returns the entry after
// which the log starts. GetLog knows that entry's index and term.
func (s *Store) LastIndex() (uint64, error) {
	s.enter()
	defer s.leave()
	return s.log.Last(), nil
}

// GetLog reads an entry. For the entry just before the log's first one, only the index and term are known, so GetLog
// returns a no-op with them. A leader needs that entry to begin replication there. Outside [first-1, last], the error
// is exactly raft.ErrLogNotFound, since Raft compares with ==.
func (s *Store) GetLog(index uint64, out *raft.Log) error { return s.getLog(index, out, largeBytes) }

// getLog is GetLog, but caches an entry from the disk only if it has at most keepBytes.
func (s *Store) getLog(index uint64, out *raft.Log, keepBytes int) error {
	s.enter()
	defer s.leave()
	if index == 0 {
		return raft.ErrLogNotFound
	}
	if s.fillStartEntry(index, out) {
		return nil
	}
	e, err := s.entry(index, keepBytes)
	switch {
	case errors.Is(err, commitlog.ErrNotFound):
		// The log's start may have moved to this index since the check above.
		if s.fillStartEntry(index, out) {
			return nil
		}
		return raft.ErrLogNotFound
	case isCorruption(err):
		err = &DamageError{Err: fmt.Errorf("read entry %d: %w", index, err)}
		if index > s.log.Applied() || s.starting.Load() {
			// Raft may need the entry to apply it or to start, and would panic on an error.
			if s.onCorruption == nil {
				s.Fail(err)
			}
			if s.starting.Load() {
				s.neededToStart.Store(index)
			}
			s.interrupted.Store(true)
			s.onCorruption()
			runtime.Goexit()
		}
		return err // a follower that needs the entry has to wait for the repair
	case err != nil:
		s.Fail(fmt.Errorf("read entry %d: %w", index, err))
	}
	*out = raft.Log{Index: e.Index, Term: e.Term, Type: raft.LogType(e.Type), Data: e.Data}
	if e.AppendedAt != 0 {
		out.AppendedAt = time.Unix(0, e.AppendedAt)
	}
	return nil
}

// entry returns an entry from memory if it is cached, otherwise from disk.
func (s *Store) entry(index uint64, keepBytes int) (commitlog.Entry, error) {
	if e, ok := s.log.Cached(index); ok {
		return e, nil
	}
	// The cache is not told when the start moves, and must not return an entry that has left the log.
	if index > s.log.Start().Index {
		if e, ok := s.cold.get(index); ok {
			return e, nil
		}
	}
	// Check this before the read: an entry that is applied only later may have been replaced in
	// between.
	applied := index <= s.log.Applied()
	e, err := s.log.Entry(index)
	if s.afterRead != nil {
		s.afterRead()
	}
	if err == nil && applied {
		s.keep(e, keepBytes)
	}
	return e, err
}

// isCorruption returns whether err reports corruption that can be repaired, rather than a failing disk.
func isCorruption(err error) bool {
	var corrupt *commitlog.CorruptError
	var corrupted *commitlog.DamagedError
	return errors.As(err, &corrupt) || errors.As(err, &corrupted)
}

// fillStartEntry returns whether index is the entry after which the log starts. If so, it stores a no-op with that
// entry's term in *out.
func (s *Store) fillStartEntry(index uint64, out *raft.Log) bool {
	start := s.log.Start()
	if index != start.Index {
		return false
	}
	*out = raft.Log{Index: start.Index, Term: start.Term, Type: raft.LogNoop}
	return true
}

// idOf returns the id of an entry, without its term if it cannot be read.
func (s *Store) idOf(index uint64) EntryID {
	if start := s.log.Start(); index == start.Index {
		return EntryID{Index: index, Term: start.Term}
	}
	e, err := s.log.Entry(index)
	if err != nil {
		return EntryID{Index: index}
	}
	return EntryID{Index: index, Term: e.Term}
}

// StoreLog appends one entry, as StoreLogs does.
func (s *Store) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

// StoreLogs appends entries with one write and one sync. It keeps their data, so the caller must
// not change it.
func (s *Store) StoreLogs(logs []*raft.Log) error {
	s.enter()
	defer s.leave()
	entries := make([]commitlog.Entry, len(logs))
	for i, l := range logs {
		if len(l.Extensions) != 0 {
			// The log has no field for extensions, so it would return another entry than Raft has stored.
			s.Fail(fmt.Errorf("store entry %d: it has extensions, which logd never writes", l.Index))
		}
		entries[i] = commitlog.Entry{Index: l.Index, Term: l.Term, Type: uint8(l.Type), Data: l.Data}
		if !l.AppendedAt.IsZero() {
			entries[i].AppendedAt = l.AppendedAt.UnixNano()
		}
	}
	var full *commitlog.NoSpaceError
	switch err := s.log.Append(entries); {
	case errors.As(err, &full) && !s.truncated:
		// Nothing was written, so Raft may get the error: a leader steps down, and a follower
		// replies that it does not have the entries.
		s.fullCount.Add(1)
		s.fullIndex.Store(s.log.Last() + 1)
		if s.isLeader != nil && slices.ContainsFunc(logs, isConfiguration) && s.isLeader() {
			// After an error, Raft's leader would go on with a configuration that is in no log (I24).
			s.onRefused()
			runtime.Goexit()
		}
		return err
	case isCorruption(err):
		s.Fail(&DamageError{Err: fmt.Errorf("store entries: %w", err)})
	case err != nil:
		// After a truncation, even a full disk is fatal: Raft believes that it still has the truncated entries, until
		// others replace them.
		s.Fail(fmt.Errorf("store entries: %w", err))
	}
	s.truncated = false
	for _, l := range logs {
		if l.Type == raft.LogNoop {
			s.noop.Store(&EntryID{Index: l.Index, Term: l.Term})
		}
	}
	return nil
}

// IsForMachine reports whether Raft applies entries of that type to the state machine.
func IsForMachine(t raft.LogType) bool { return t == raft.LogCommand || t == raft.LogConfiguration }

func isConfiguration(l *raft.Log) bool { return l.Type == raft.LogConfiguration }

// DeleteRange removes the end of the log. If that includes an entry that this node knows to be
// committed, the fault is fatal: the node must stop rather than diverge. On a full disk
// DeleteRange removes nothing, and Raft refuses the new entries.
func (s *Store) DeleteRange(first, last uint64) error {
	s.enter()
	defer s.leave()
	if last < s.log.Last() {
		// The log is the only copy of the newest records, so Raft's compaction would delete them.
		return fmt.Errorf("delete entries %d to %d of %d: %w", first, last, s.log.Last(), ErrPrefix)
	}
	if s.onCut != nil {
		// The node notes the replacement first. After a crash in between, it would otherwise withhold its vote for entries
		// that no longer count (I27).
		s.onCut(s.idOf(first - 1))
	}
	var full *commitlog.NoSpaceError
	switch err := s.log.TruncateSuffix(first); {
	case errors.As(err, &full):
		s.fullCount.Add(1)
		return err
	case isCorruption(err):
		s.Fail(&DamageError{Err: fmt.Errorf("truncate from entry %d: %w", first, err)})
	case err != nil:
		s.Fail(fmt.Errorf("truncate from entry %d: %w", first, err))
	}
	if s.dead.Load() { // the truncation hung, and the node has failed meanwhile
		runtime.Goexit()
	}
	s.truncated = true
	return nil
}
