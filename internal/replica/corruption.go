package replica

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/replica/consensus/raftstore"
	"github.com/logd-io/logd/internal/replica/consensus/repair"
	"github.com/logd-io/logd/pkg/commitlog"
	"github.com/logd-io/logd/pkg/vfs"
)

// corruptionFound wakes the repair, and delays this node's candidacy. It does not block.
func (s *shared) corruptionFound() {
	s.candidacy.delay(time.Now(), candidacyDelay*s.cfg.Heartbeat)
	s.repair.Wake()
}

// isRepairable reports whether err is corruption that will be repaired, and wakes the repair.
func (s *shared) isRepairable(err error) bool {
	var corrupt *raftstore.DamageError
	if s.cfg.Source == nil || !errors.As(err, &corrupt) {
		return false
	}
	s.corruptionFound()
	return true
}

// canStart reports whether Raft may be started over the data on disk.
func (s *shared) canStart() bool {
	d := s.store.Damage()
	if d.Blocked {
		return false
	}
	if len(d.Log) == 0 {
		return true
	}
	newest, _, _ := s.store.Checkpoint(^uint64(0))
	for _, l := range d.Log {
		if l.Last > newest.Index { // Raft reads the entries above the checkpoint when it starts
			return false
		}
	}
	return true
}

// startUnlessCorrupt starts Raft, or leaves that to the repair. r.lifecycleMu must be held.
func (r *Replica) startUnlessCorrupt() error {
	if r.cfg.Source == nil {
		return r.startEngine() // Open has refused any corruption
	}
	if r.canStart() { // not in every round of a long repair
		r.store.RecheckCheckpoints()
	}
	newest, ok, _ := r.store.Checkpoint(^uint64(0)) // before canStart: this call finds corrupt checkpoints
	if !r.canStart() {
		return nil
	}
	var corrupt *commitlog.CorruptError
	var diskFullErr error // Raft may still start, from an older checkpoint
	err := r.guard(func() error {
		if !ok {
			return nil
		}
		return r.reserve.WithBallast(func() error { return repair.ExtendOffsets(r.store, newest.Next, r.logger) })
	})
	switch {
	case errors.As(err, &corrupt):
		return nil // the repair comes first
	case vfs.IsFull(err):
		diskFullErr = fmt.Errorf("offset index: %w", err)
	case err != nil:
		return fmt.Errorf("offset index: %w", err)
	}
	if err := r.startEngine(); err != nil && !errors.Is(err, errInterrupted) {
		return errors.Join(diskFullErr, err)
	}
	return nil // Raft runs, or met new corruption: the repair comes first
}

// WaitsFor returns what this node's repair waits for, "" if nothing is corrupt.
func (r *Replica) WaitsFor() string { return r.repair.WaitsFor() }

// repairNode adapts a Replica to repair.Node.
type repairNode struct {
	*Replica
	interrupted bool // corruption ended one of Raft's goroutines, and Raft is not stopped yet
}

var _ repair.Node = (*repairNode)(nil)

// Guard implements repair.Node.
func (n *repairNode) Guard(f func() error) error { return n.guard(f) }

// WithoutRaft implements repair.Node.
func (n *repairNode) WithoutRaft(f func() error) error {
	if !n.lifecycleMu.TryLock() {
		return errors.New("raft is being started or stopped")
	}
	defer n.lifecycleMu.Unlock()
	if n.IsRaftRunning() {
		return errors.New("raft has started")
	}
	return n.guard(func() error { return n.reserve.WithBallast(f) })
}

// IsRaftRunning implements repair.Node.
func (n *repairNode) IsRaftRunning() bool { return n.engine.Load() != nil }

// Committed implements repair.Node.
func (n *repairNode) Committed() uint64 { return n.committed() }

// Fail implements repair.Node.
func (n *repairNode) Fail(err error) { n.fail(err) }

// Resume implements repair.Node.
func (n *repairNode) Resume() (again bool) {
	if !n.lifecycleMu.TryLock() {
		return true // another goroutine is starting or stopping Raft
	}
	defer n.lifecycleMu.Unlock()
	wantsRaft := n.running && !n.closed && n.cluster != ""
	if !wantsRaft || n.IsRaftRunning() {
		return false
	}
	if err := n.startUnlessCorrupt(); err != nil {
		n.fail(err)
	}
	return false
}

// PrepareForRepair implements repair.Node. A leader with a corrupt log transfers leadership to another voter, if one can take
// over. A node that has lost all checkpoints takes a new checkpoint.
func (n *repairNode) PrepareForRepair(ctx context.Context, d raftstore.Damage, interrupted bool) bool {
	e := n.engine.Load()
	if e == nil {
		return true
	}
	if len(d.Log) > 0 && n.View().State == StateLeader {
		ctx, cancel := context.WithTimeout(ctx, n.transferTimeout())
		err := n.Transfer(ctx, "")
		cancel()
		n.logger.Info("this node found corruption while it is the leader; it transfers leadership first", "node", n.cfg.ID, "err", err)
	}
	// The state may exist only in memory, and the stop of Raft below would lose it.
	if d.Checkpoint != nil {
		e.maintainer.SaveState(ctx)
	}
	applied := e.fsm.applied.Load()
	n.interrupted = n.interrupted || interrupted
	// Raft would meet the corruption when it applies the entry, so it must stop until the repair (I23).
	isUnread := func(l commitlog.Damage) bool { return l.Last > applied && !e.hasAppliedTo(l.Last) }
	isBlocked := d.Stable != nil || n.store.Log().Quarantined() // a running Raft needs no checkpoint
	if !isBlocked && !n.interrupted && !slices.ContainsFunc(d.Log, isUnread) {
		return true
	}
	if !n.lifecycleMu.TryLock() {
		return false // the next round stops Raft
	}
	defer n.lifecycleMu.Unlock()
	n.interrupted = false
	if n.engine.Load() == e {
		n.logger.Warn("raft is stopped until the log is repaired", "node", n.cfg.ID)
		n.stopEngine()
	}
	return true
}
