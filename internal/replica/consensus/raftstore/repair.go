package raftstore

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/commitlog"
	"github.com/logd-io/logd/pkg/vfs"
)

// Damage lists the unreadable parts of a store. If Blocked is set, the store must not be given to
// Raft: its calls would end their goroutines with a *DamageError.
type Damage struct {
	// Log lists runs of entries; see commitlog.Damage.
	Log []commitlog.Damage
	// Offsets lists files of the offset index.
	Offsets []commitlog.OffsetDamage
	// Stable is set if Raft's term and vote cannot be read. TermAtLeast is a lower bound of the
	// term, from other files.
	Stable      error
	TermAtLeast uint64
	// Checkpoint is set if the log does not start at entry 1 and no checkpoint is left to restore
	// the state machine from. To repair that, put a checkpoint at an entry in [Start, Last] of
	// the log, or install one above.
	Checkpoint error
	// Base is set if there are checkpoints, but the one at the log's start is lost. The node then cannot bring
	// up other nodes, or regenerate the beginning of its offset index. To repair that, put a checkpoint that covers
	// only deleted records.
	Base error
	// Checkpoints names files that do not verify and are not needed.
	Checkpoints []string

	Blocked bool // Raft cannot run before a repair
}

// HasAny returns whether anything is corrupt.
func (d *Damage) HasAny() bool { return d.IsRepairNeeded() || len(d.Checkpoints) > 0 }

// IsRepairNeeded returns whether anything is corrupt that the store needs.
func (d *Damage) IsRepairNeeded() bool {
	return d.Blocked || d.Base != nil || len(d.Log) > 0 || len(d.Offsets) > 0
}

// DamageError is the fatal fault of a store with corruption that can be repaired. A store that is
// opened again with Options.AllowDamage reports the corruption.
type DamageError struct{ Err error }

func (e *DamageError) Error() string { return "corrupt storage: " + e.Err.Error() }

func (e *DamageError) Unwrap() error { return e.Err }

// Damage returns the corruption that is known now.
func (s *Store) Damage() Damage {
	d := Damage{Log: s.log.Damage(), Offsets: s.log.DamagedOffsets(), Stable: s.stable.corruption(), Checkpoints: s.checkpoints.corrupted()}
	d.Checkpoint = s.checkpoints.checkRestorable(s.log.Start())
	d.Base = s.missingBase()
	lacksState := d.Checkpoint != nil || d.Base != nil && !s.HasCheckpoint()
	// A start can need an entry that a checkpoint covers: Raft always reads the last one.
	needed := s.neededToStart.Load()
	lacksEntry := slices.ContainsFunc(d.Log, func(l commitlog.Damage) bool { return l.First <= needed && needed <= l.Last })
	d.Blocked = d.Stable != nil || lacksState || lacksEntry || s.log.Quarantined()
	if d.Stable != nil {
		d.TermAtLeast = max(s.stable.highestKnownTerm(), s.lastTerm())
	}
	return d
}

// missingBase returns the error for Damage.Base.
func (s *Store) missingBase() error {
	list, _ := s.checkpoints.current() // read before the log's start, which only rises
	start := s.log.Start().Index
	if start == 0 || len(list) == 0 {
		return nil
	}
	// A later checkpoint can serve as the base if a node that installs it misses no retained record.
	if list[0].index <= start || !s.hasRetainedRecords(list[0]) {
		return nil
	}
	return &CorruptError{Path: s.checkpoints.dir, Reason: "the checkpoint at the start of the log is lost"}
}

// lastTerm returns the highest term in any entry or checkpoint.
func (s *Store) lastTerm() uint64 {
	term := s.log.Start().Term
	if e, err := s.log.Entry(s.log.Last()); err == nil {
		term = max(term, e.Term)
	}
	for _, d := range s.log.Damage() {
		term = max(term, d.Term, d.Before.Term, d.After.Term)
	}
	if h := s.checkpoints.newest(); h != nil {
		term = max(term, h.term)
	}
	return term
}

// Repair calls commitlog.Log.Repair. If the disk fails, the fault is fatal and Repair does not
// return.
func (s *Store) Repair(entries []commitlog.Entry, committed uint64) (uint64, error) {
	s.enter()
	defer s.leave()
	n, err := s.log.Repair(entries, committed)
	return n, s.failIfFatal(err)
}

// DropDamagedTail calls commitlog.Log.DropDamagedTail. Faults are treated as in Repair.
func (s *Store) DropDamagedTail(from uint64) error {
	s.enter()
	defer s.leave()
	return s.failIfFatal(s.log.DropDamagedTail(from))
}

// RepairOffsets calls commitlog.Log.RepairOffsets. Faults are treated as in Repair.
func (s *Store) RepairOffsets(first record.Position, batches []commitlog.Applied) error {
	s.enter()
	defer s.leave()
	return s.failIfFatal(s.log.RepairOffsets(uint64(first), batches))
}

// failIfFatal ends the goroutine if err is a fatal fault of the log. Otherwise it returns err.
func (s *Store) failIfFatal(err error) error {
	var fatal *commitlog.FatalError
	if errors.As(err, &fatal) {
		s.Fail(err)
	}
	return err
}

// failUnlessFull returns err if it is nil or reports a full disk. Any other error is fatal and ends the goroutine.
func (s *Store) failUnlessFull(err error) error {
	if err != nil && !vfs.IsFull(err) {
		s.Fail(err)
	}
	return err
}

// RepairStable durably sets a new term without a vote, for a node whose term and vote cannot be
// read. The caller must have proved that the node has not voted in this term or a later one: the
// term is above every term that a candidate could have reached. RepairStable refuses a term that
// its own files show to be too low.
func (s *Store) RepairStable(term uint64) error {
	s.enter()
	defer s.leave()
	if s.stable.corruption() == nil {
		// Replacing an intact file would forget its vote.
		return nil
	}
	if seenTerm := max(s.stable.highestKnownTerm(), s.lastTerm()); term <= seenTerm {
		// The new file has no vote, so the node could vote a second time in that term (I23).
		return fmt.Errorf("repair %s: term %d is not above term %d, which this node has seen", s.stable.path, term, seenTerm)
	}
	if err := s.stable.replace(s.fs, term); err != nil {
		return s.failUnlessFull(err)
	}
	s.logger.Warn("term and vote replaced", "term", term)
	return nil
}

// PutCheckpoint adds a checkpoint from another node. It is for a store that has no checkpoint left, or lacks the one at
// the log's start. The checkpoint must be at a committed entry of this log, or at the entry just before the log's first
// one. The log does not change.
func (s *Store) PutCheckpoint(in *Sink) error {
	s.enter()
	defer s.leave()
	c := s.checkpoints
	c.changeMu.Lock()
	defer c.changeMu.Unlock()
	start := s.log.Start()
	isInLog := in.Index >= start.Index && in.Index <= s.log.Last() && in.Next >= record.Position(start.Offset)
	contradictsStart := in.Index == start.Index && (in.Term != start.Term || in.Next != record.Position(start.Offset))
	if !isInLog || contradictsStart {
		return fmt.Errorf("the checkpoint at entry %d, position %d does not fit this log, which has entries %d to %d and starts at position %d",
			in.Index, in.Next, start.Index+1, s.log.Last(), start.Offset)
	}
	if e, err := s.log.Entry(in.Index); err == nil && e.Term != in.Term {
		// The entries after the checkpoint would be applied to the state of another history.
		return fmt.Errorf("checkpoint at entry %d has term %d, but the log has term %d there", in.Index, in.Term, e.Term)
	}
	h := in.header()
	isFirst := c.newest() == nil
	c.isReplacing.Store(isFirst)
	var err error
	if !in.isPublished() { // else this call repeats one that a full disk has interrupted
		err = in.publish(h)
	}
	if err == nil && isFirst {
		// The store is about to accept entries again, so remove the unreadable files that checkpoints.keep has left.
		if err := c.dropBelow(start.Index); err != nil {
			s.Fail(err)
		}
	}
	c.isReplacing.Store(false)
	if err == nil && h.index == start.Index {
		err = s.failUnlessFull(c.writeCopy(h))
	}
	if err == nil {
		s.log.SetCommitted(in.Index)
	}
	return err
}

// MoveStart makes another node's checkpoint the start of the log, and keeps the entries above it. The caller has
// made sure that the log has the checkpoint's entry, and that retention has deleted all records that it covers.
// Raft must not run. After a crash, the store may have the checkpoint and its old start.
func (s *Store) MoveStart(in *Sink) error {
	if err := s.withSpare(func() error { return s.PutCheckpoint(in) }); err != nil {
		return err
	}
	s.enter()
	defer s.leave()
	s.checkpoints.changeMu.Lock()
	defer s.checkpoints.changeMu.Unlock()
	to := s.checkpoints.at(in.Index)
	if to == nil {
		return fmt.Errorf("the checkpoint at entry %d is already corrupt", in.Index)
	}
	return s.startAt(to)
}

// Scrub verifies everything that the store has on disk; see commitlog.Log.Scrub. If a checkpoint
// or its copy is corrupt, Scrub restores it from the other one.
func (s *Store) Scrub(ctx context.Context, from uint64, pace func(ctx context.Context, bytes int64) error) error {
	if err := s.log.Scrub(ctx, from, pace); err != nil {
		return err
	}
	return s.scrubMetadata(ctx, pace)
}
