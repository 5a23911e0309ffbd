package raftstore

import (
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/commitlog"
	"github.com/logd-io/logd/pkg/vfs"
)

// Snapshots implements raft.SnapshotStore for one run of Raft.
type Snapshots struct {
	s       *Store
	flipped atomic.Bool // see EndStartup
}

var _ raft.SnapshotStore = (*Snapshots)(nil)

// Snapshots returns the raft.SnapshotStore for a new run of Raft.
func (s *Store) Snapshots() *Snapshots { return &Snapshots{s: s} }

// EndStartup marks the end of Raft's startup. From then on, List returns only the checkpoint at which the log starts,
// which Raft sends to other nodes.
func (v *Snapshots) EndStartup() { v.flipped.Store(true) }

// List returns the checkpoints for Raft. Until EndStartup is called, Raft is restoring this node, so the newest comes first.
// After EndStartup, List returns only the oldest: an empty node gets that one, and then every entry of the log as ordinary
// AppendEntries. If that checkpoint is lost, List returns none, since a node that installs a later one would lack
// records.
func (v *Snapshots) List() ([]*raft.SnapshotMeta, error) {
	v.s.enter()
	defer v.s.leave()
	list, base := v.s.checkpoints.current()
	if v.flipped.Load() {
		if len(list) == 0 || list[0].index < base {
			return nil, nil
		}
		if list[0].index > base && v.s.hasRetainedRecords(list[0]) {
			// A follower that installed this checkpoint would never get the records that it covers (I34).
			return nil, nil
		}
		list = list[:1]
	}
	metas := make([]*raft.SnapshotMeta, 0, len(list))
	var corruption error
	for i := len(list) - 1; i >= 0; i-- {
		if !v.flipped.Load() && list[i].next > record.Position(v.s.log.Visible()) {
			continue // the offset index no longer reaches this checkpoint
		}
		config, err := v.s.checkpoints.configuration(list[i])
		if err != nil {
			v.s.checkpoints.discard(list[i], err)
			corruption = err
			continue
		}
		metas = append(metas, list[i].meta(config))
		if v.s.checkpoints.isLarge(list[i]) {
			break // Raft restores this one, and verifying the older ones would take long
		}
	}
	needsCheckpoint := !v.flipped.Load() && v.s.log.Start().Index > 0
	if needsCheckpoint && len(metas) == 0 && corruption != nil {
		// Otherwise Raft would look for entry 1, and panic.
		v.s.Fail(fmt.Errorf("no checkpoint can be restored: %w", corruption))
	}
	return metas, nil
}

// hasRetainedRecords reports whether h covers records that retention has not deleted.
func (s *Store) hasRetainedRecords(h *checkpoint) bool {
	return h.next > record.Position(s.log.Lowest())
}

// Open returns a checkpoint's state. The checkpoint may be removed while Raft reads it.
func (v *Snapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	v.s.enter()
	defer v.s.leave()
	h := v.s.checkpoints.find(id)
	if h == nil {
		return nil, nil, fmt.Errorf("checkpoint %s does not exist any more", id)
	}
	config, state, err := v.s.checkpoints.open(h)
	if err != nil {
		return nil, nil, err
	}
	return h.meta(config), state, nil
}

// Create begins a checkpoint. The writer must call Sink.Cover before Close.
func (v *Snapshots) Create(_ raft.SnapshotVersion, index, term uint64, config raft.Configuration,
	configIndex uint64, _ raft.Transport) (raft.SnapshotSink, error) {
	v.s.enter()
	defer v.s.leave()
	return v.s.NewSink(Checkpoint{Index: index, Term: term, Config: config, ConfigIndex: configIndex}, nil), nil
}

// Retain moves the start of the log to the newest checkpoint whose records are all below the given position. It returns
// whether the log became shorter. A failed write ends the calling goroutine (see Fail), unless the cause is a full
// disk.
func (s *Store) Retain(lowest record.Position) (bool, error) {
	return s.RetainAfter(lowest, math.MaxUint64)
}

// RetainAfter is like Retain, but also keeps the entries after the given index.
func (s *Store) RetainAfter(lowest record.Position, index uint64) (bool, error) {
	s.enter()
	defer s.leave()
	c := s.checkpoints
	c.changeMu.Lock()
	defer c.changeMu.Unlock()
	to := c.newestBelow(lowest, s.log.Start().Index, index)
	if to == nil {
		return false, s.copyBase()
	}
	err := s.startAt(to)
	return err == nil, err
}

// CheckpointFrom returns the Next of the oldest checkpoint at or after an entry. It reads no file.
func (s *Store) CheckpointFrom(index uint64) (next record.Position, ok bool) {
	list, _ := s.checkpoints.current()
	for _, h := range list {
		if h.index >= index {
			return h.next, true
		}
	}
	return 0, false
}

// DropSpareCheckpoints removes the checkpoints between the oldest and the newest. It is for a caller that is short of
// space, and can compute them again. After a failure it does not return.
func (s *Store) DropSpareCheckpoints() {
	s.enter()
	defer s.leave()
	c := s.checkpoints
	c.changeMu.Lock()
	defer c.changeMu.Unlock()
	if list, base := c.current(); len(list) > 2 {
		_ = s.failUnlessFull(c.keep(base, func(list []*checkpoint) []*checkpoint {
			return slices.DeleteFunc(slices.Clone(list), func(h *checkpoint) bool { return h != list[0] && h != list[len(list)-1] })
		}))
	}
}

// startAt moves the start of the log to a checkpoint. A full disk is an error; any other failure is fatal. The
// caller holds checkpoints.changeMu.
func (s *Store) startAt(to *checkpoint) error {
	c := s.checkpoints
	err := c.writeCopy(to)
	copied := !vfs.IsFull(err)
	if !copied {
		err = nil // there is space for the copy after the start has moved
	}
	if err == nil {
		err = s.withSpare(func() error { return s.log.SetStart(*to.start()) })
	}
	if err == nil {
		// The old base goes only after the start has moved. A crash must not leave a log without its base.
		err = c.dropBelow(to.index)
	}
	if err == nil && !copied {
		err = s.copyBase()
	}
	if err != nil && !vfs.IsFull(err) {
		s.Fail(fmt.Errorf("move start of the log to entry %d: %w", to.index, err))
	}
	return err
}

// Sweep removes one segment that Retain has taken out of the log, and returns whether there are
// more. After a failure it does not return.
func (s *Store) Sweep() (more bool) {
	s.enter()
	defer s.leave()
	more, err := s.log.Sweep()
	if err != nil {
		s.Fail(fmt.Errorf("remove a segment below the start of the log: %w", err))
	}
	return more
}

// copyBase restores the checkpoint at the log's start or its copy, if a full disk had no space
// for the copy or one of them is corrupt. The caller holds checkpoints.changeMu.
func (s *Store) copyBase() error {
	list, base := s.checkpoints.current()
	hasBase := base > 0 && len(list) > 0 && list[0].index == base
	if !hasBase || list[0].isCopied.Load() {
		return nil
	}
	return s.failUnlessFull(s.checkpoints.repair(list[0], true))
}

// Install replaces all data of this node by a checkpoint. Afterwards the log is empty and starts
// after it. Raft must not run. If a crash interrupts Install, Open completes it. If the disk is
// full, Install changes nothing and returns an error for which vfs.IsFull is true. After any other
// failed write it does not return.
func (s *Store) Install(in *Sink) error {
	s.enter()
	defer s.leave()
	c := s.checkpoints
	c.changeMu.Lock()
	defer c.changeMu.Unlock()
	h := in.header()
	h.reset = true
	// The checkpoint is durable first. A crash after the reset would otherwise leave neither entries nor a state.
	if err := s.withSpare(func() error { return in.publish(h) }); err != nil {
		return err
	}
	err := s.failIfFatal(s.log.Reset(*h.start())) // after a fatal ENOSPC the log may already need the checkpoint
	if vfs.IsFull(err) {
		// The node goes on with its old log, which this checkpoint would empty at the next Open.
		if err := in.withdraw(h, err); err != nil {
			s.Fail(fmt.Errorf("install checkpoint %d: %w", in.Index, err))
		}
		return err
	}
	if err == nil {
		err = c.writeCopy(h)
	}
	if err == nil || vfs.IsFull(err) {
		err = c.dropBelow(h.index)
	}
	if err != nil {
		s.Fail(fmt.Errorf("install checkpoint %d: %w", in.Index, err))
	}
	return nil
}

// HasEntry looks for the entry (index, term). The first result is true if the entry is in the log, or is the one just
// before the log's first entry. The second result is true if index is lower than that. An entry that cannot be read is
// an error, not a missing entry, since it may have been acknowledged. After a *DamageError, ask again when the entry is
// repaired.
func (s *Store) HasEntry(index, term uint64) (holds, below bool, err error) {
	e, err := s.log.Entry(index)
	switch {
	case errors.Is(err, commitlog.ErrNotFound):
		start := s.log.Start()
		return index == start.Index && term == start.Term, index < start.Index, nil
	case isCorruption(err):
		return false, false, &DamageError{Err: fmt.Errorf("read entry %d: %w", index, err)}
	case err != nil:
		return false, false, fmt.Errorf("read entry %d: %w", index, err)
	}
	return e.Term == term, false, nil
}
