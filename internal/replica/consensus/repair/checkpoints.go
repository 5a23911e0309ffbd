package repair

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/logd-io/logd/internal/replica/consensus/raftstore"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/commitlog"
)

// A checkpoint contains no records, so a log that starts at a checkpoint lacks all the records that the checkpoint
// covers. Only a node's base, the checkpoint at the start of its log, is known to cover no record that the cluster
// still retains. So the code in this file never starts the log at any other checkpoint (I34 in replica's DESIGN.md).

// repairCheckpoint fetches a checkpoint from a peer, for a node that has no checkpoint left.
func (r *Repairer) repairCheckpoint(ctx context.Context, peers []string) error {
	log := r.Store.Log()
	last := log.Last()
	if r.Node.IsRaftRunning() {
		last = log.Applied() // with a later checkpoint, retention could remove entries that Raft has yet to read
	}
	err := tryPeers(ctx, peers, func(ctx context.Context, id string) (bool, error) {
		in, err := r.fetchCheckpoint(ctx, id, max(log.Start().Index, 1), last, nil)
		if err == nil {
			defer in.Discard()
			err = r.putCheckpoint(id, in)
		}
		return err == nil, err
	})
	if err == nil {
		return nil
	}
	if baseErr := r.repairBase(ctx, r.startsOf(ctx, peers)); baseErr != nil {
		return errors.Join(err, baseErr)
	}
	return nil
}

func (r *Repairer) putCheckpoint(from string, in *raftstore.Sink) error {
	if err := r.Node.Guard(func() error { return r.Store.PutCheckpoint(in) }); err != nil {
		return err
	}
	r.Logger.Info("checkpoint repaired", "node", r.ID, "from", from, "index", in.Index)
	r.metrics.checkpoints.Inc()
	return nil
}

// startsOf returns, for each peer that responds, the index just before the first entry of its log.
func (r *Repairer) startsOf(ctx context.Context, peers []string) map[string]uint64 {
	starts := map[string]uint64{}
	for _, id := range peers {
		err := r.Source.Entries(ctx, id, 1, 1, func(x Extract) error {
			starts[id] = x.First - 1
			return nil
		})
		if err != nil {
			r.Logger.Debug("a peer does not say where its log starts", "node", r.ID, "peer", id, "err", err)
		}
	}
	return starts
}

// canBaseWait reports whether to postpone the repair of a lost base: other corruption keeps Raft stopped, and Raft can
// start without the base. Waiting is safer, because only a running node knows which records are retained, and so can
// refuse the base of a peer whose log starts too late.
func (r *Repairer) canBaseWait(d raftstore.Damage) bool {
	return !r.Node.IsRaftRunning() && (len(d.Log) > 0 || d.Stable != nil) && len(d.Offsets) == 0 && r.Store.HasCheckpoint()
}

// repairBase fetches a base checkpoint from one of the given peers. It prefers the peer whose log starts earliest.
func (r *Repairer) repairBase(ctx context.Context, starts map[string]uint64) error {
	if len(starts) == 0 {
		return errors.New("no other node responds")
	}
	peers := slices.SortedFunc(maps.Keys(starts), func(a, b string) int { return cmp.Or(cmp.Compare(starts[a], starts[b]), cmp.Compare(a, b)) })
	return tryPeers(ctx, peers, func(ctx context.Context, id string) (bool, error) { return r.repairBaseFrom(ctx, id, starts[id]) })
}

// repairBaseFrom fetches a base checkpoint from a peer whose log starts after the index peerStart. If this node's log
// starts earlier than that, its start moves forward to peerStart.
func (r *Repairer) repairBaseFrom(ctx context.Context, id string, peerStart uint64) (bool, error) {
	ownStart := r.Store.Log().Start().Index
	var wasRunning bool
	in, err := r.fetchCheckpoint(ctx, id, peerStart, max(ownStart, peerStart), func(c Checkpoint) (err error) {
		newest, _, _ := r.Store.Checkpoint(^uint64(0))
		wasRunning = r.Node.IsRaftRunning()
		switch {
		case peerStart <= ownStart:
		case !wasRunning:
			_, err = r.chooseMove(raftstore.EntryID{Index: c.Index, Term: c.Term})
		case peerStart > newest.Index || c.Next > record.Position(r.Store.Log().Lowest()):
			// A start at the peer's base could drop records that this node still has to serve (I34).
			err = fmt.Errorf("its log starts after entry %d, and this node's retention has yet to reach that", peerStart)
		}
		return err
	})
	if err != nil {
		return false, err
	}
	defer in.Discard()
	switch {
	case in.Index < ownStart:
		err = r.withMachine(ctx, func() error { return r.advance(ctx, id, in, ownStart) })
	case peerStart <= ownStart:
		err = r.putCheckpoint(id, in)
	case !wasRunning:
		err = r.Node.WithoutRaft(func() error { return r.moveStart(id, in) })
	default:
		if err = r.putCheckpoint(id, in); err == nil {
			err = r.Node.Guard(func() error { _, err := r.Store.Retain(in.Next); return err })
		}
	}
	return err == nil, err
}

// advance computes and stores the checkpoint at lastIndex, by applying a peer's entries to an earlier one. The store
// compares the term at lastIndex, to check that the peer's entries match this node's.
func (r *Repairer) advance(ctx context.Context, id string, from *raftstore.Sink, lastIndex uint64) error {
	m, err := load(from)
	from.Discard() // the disk need not hold both
	if err != nil {
		return err
	}
	in := from.Checkpoint
	var result machine.Result
	err = r.Source.Entries(ctx, id, in.Index+1, lastIndex, func(x Extract) error {
		for _, e := range x.Entries {
			if err := follow(&in, m, e, &result); err != nil {
				return err
			}
		}
		return nil
	})
	if err == nil && in.Index != lastIndex {
		err = fmt.Errorf("has no readable entry %d", in.Index+1)
	}
	if err != nil {
		return err
	}
	advanced, err := r.write(in, m.Snapshot().Write)
	if err != nil {
		return err
	}
	defer advanced.Discard()
	return r.putCheckpoint(id, advanced)
}

// follow applies an entry to m, and makes c describe the new state.
func follow(c *raftstore.Checkpoint, m *machine.Machine, e commitlog.Entry, result *machine.Result) (err error) {
	if raft.LogType(e.Type) == raft.LogConfiguration {
		c.ConfigIndex = e.Index
		c.Config, err = raftstore.DecodeConfiguration(e.Data)
	}
	err = errors.Join(err, apply(m, e, result))
	c.Index = e.Index
	c.Term = e.Term
	c.Next = m.Next
	c.Bytes = m.Bytes
	return err
}

// ComputeCheckpoint stores the checkpoint at an applied entry, by replaying this node's log from an earlier checkpoint. Any
// goroutine may call it, also without Run.
func (r *Repairer) ComputeCheckpoint(ctx context.Context, index uint64) error {
	return r.withMachine(ctx, func() error {
		m := machine.New()
		c, state, err := r.Store.OpenCheckpoint(index)
		if state != nil {
			m, err = machine.Read(state)
			_ = state.Close()
		}
		if err != nil || c.Index == index {
			return err
		}
		if r.BeforeReplay != nil {
			r.BeforeReplay(m)
		}
		result := new(machine.Result)
		for c.Index < index {
			e, err := r.Store.Log().Entry(c.Index + 1)
			if err == nil {
				err = ctx.Err()
			}
			if err == nil {
				err = follow(&c, m, e, result)
			}
			if err != nil {
				return fmt.Errorf("replay the log up to entry %d: %w", index, err)
			}
		}
		// A start from this checkpoint would not replay its entries into the offset index. A later one has synced them.
		if _, hasLater := r.Store.CheckpointFrom(index); !hasLater {
			if err := r.WithSpace(r.Store.Log().SyncOffsets); err != nil {
				return err
			}
		}
		in, err := r.write(c, m.Snapshot().Write)
		if err != nil {
			return err
		}
		defer in.Discard()
		return r.Node.Guard(func() error { return r.WithSpace(func() error { return r.Store.PutCheckpoint(in) }) })
	})
}

// moveStart makes a peer's base the start of this node's log. It keeps the entries after the base, because this node
// may have acknowledged them. It drops them only if they cannot have been committed. It runs in Node.WithoutRaft.
func (r *Repairer) moveStart(from string, in *raftstore.Sink) error {
	move, err := r.chooseMove(raftstore.EntryID{Index: in.Index, Term: in.Term})
	if err != nil {
		return err
	}
	if err := move(in); err != nil {
		return err
	}
	r.Installs.Inc()
	r.Logger.Info("checkpoint installed", "node", r.ID, "from", from, "index", in.Index, "offset", in.Next)
	return nil
}

// chooseMove returns the store's method that moveStart needs for a base at the given entry.
func (r *Repairer) chooseMove(in raftstore.EntryID) (func(*raftstore.Sink) error, error) {
	d := r.Store.Damage()
	last := r.Store.Log().Last()
	isOpen := len(d.Log) > 0 && d.Log[len(d.Log)-1].Open
	lowest, highest, err := r.possibleTerms(d, in.Index)
	if err != nil {
		return nil, err
	}
	isContradicted := in.Term < lowest || in.Term > highest
	switch {
	case isContradicted && in.Index <= r.Node.Committed():
		// Installing the checkpoint would discard entries that this node knows to be committed.
		return nil, fmt.Errorf("its checkpoint contradicts this node's committed entry %d", in.Index)
	case isContradicted: // this log diverged from the committed log at or before that entry
		return r.Store.Install, nil
	case in.Index < last:
		// If the entry is corrupt, the base stands in for it, as the committed entry itself would in a repair. The rest of
		// the run is then repaired or dropped by the usual proofs.
		return r.Store.MoveStart, nil
	case !isOpen || d.Stable == nil && in.Term > r.Store.Term(): // the base covers all acknowledged entries
		return r.Store.Install, nil
	}
	return nil, fmt.Errorf("its log starts after entry %d, and this node's lost entries may reach beyond that; replace this node", in.Index)
}

// possibleTerms returns the bounds of the term of this node's entry at index. Terms never fall within a log, so a corrupt
// entry's neighbours bound its term.
func (r *Repairer) possibleTerms(d raftstore.Damage, index uint64) (lowest, highest uint64, err error) {
	highest = math.MaxUint64
	if index > r.Store.Log().Last() {
		return lowest, highest, nil
	}
	i := slices.IndexFunc(d.Log, func(run commitlog.Damage) bool { return run.First <= index && index <= run.Last })
	if i < 0 {
		e, err := r.Store.Log().Entry(index)
		return e.Term, e.Term, err
	}
	if before := d.Log[i].Before; before.Known {
		lowest = before.Term
	}
	after := anchorOf(d.Log, d.Log[i])
	if after.Known {
		highest = after.Term
	}
	if after.Index == index {
		lowest = after.Term
	}
	return lowest, highest, nil
}
