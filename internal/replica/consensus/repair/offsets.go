package repair

import (
	"errors"
	"fmt"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/logd-io/logd/internal/replica/consensus/raftstore"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/commitlog"
)

// repairOffsets regenerates a file of the offset index. The index is derived from the entries, so it asks no peer:
// a separate state machine replays the entries from a checkpoint.
func (r *Repairer) repairOffsets(d commitlog.OffsetDamage) error {
	m, from, err := machineBelow(r.Store, record.Position(d.First))
	var batches []commitlog.Applied
	if err == nil {
		err = replay(r.Store, m, from, record.Position(d.Next), func(accepted []commitlog.Applied) error {
			for _, b := range accepted {
				if b.FirstOffset >= d.First && b.FirstOffset < d.Next {
					batches = append(batches, b)
				}
			}
			return nil
		})
	}
	if err != nil {
		return fmt.Errorf("regenerate %s: %w", d.Path, err)
	}
	err = r.Node.Guard(func() error { return r.Store.RepairOffsets(record.Position(d.First), batches) })
	if err == nil {
		r.metrics.offsets.Inc()
	}
	return err
}

// replay applies the entries that follow afterIndex to m, until m reaches endPosition. It calls onAccepted with the
// batches that the state machine accepts, in the form in which they were originally published.
func replay(store *raftstore.Store, m *machine.Machine, afterIndex uint64, endPosition record.Position, onAccepted func([]commitlog.Applied) error) error {
	var result machine.Result
	for i := afterIndex + 1; m.Next < endPosition; i++ {
		e, err := store.Log().Entry(i)
		if err != nil {
			return fmt.Errorf("replay entry %d: %w", i, err)
		}
		if err = apply(m, e, &result); err == nil && len(result.Accepted) > 0 {
			err = onAccepted(result.Accepted)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// apply applies e to m as Raft would. It resets result first, so that result describes only this entry.
func apply(m *machine.Machine, e commitlog.Entry, result *machine.Result) (err error) {
	result.Outcomes = result.Outcomes[:0]
	result.Accepted = result.Accepted[:0]
	if t := raft.LogType(e.Type); raftstore.IsForMachine(t) {
		_, err = m.Apply(e.Index, e.Term, t == raft.LogConfiguration, e.Data, result)
	}
	return err
}

// machineBelow finds the newest checkpoint whose records all lie below the given position. It returns that
// checkpoint's state machine and entry index.
func machineBelow(store *raftstore.Store, first record.Position) (*machine.Machine, uint64, error) {
	for maxIndex := ^uint64(0); ; {
		c, state, err := store.OpenCheckpoint(maxIndex)
		switch {
		case state != nil && c.Next > first:
			_ = state.Close()
			maxIndex = c.Index - 1
			continue
		case state != nil:
			m, err := machine.Read(state)
			_ = state.Close()
			return m, c.Index, err
		case store.Log().Start().Index == 0:
			return machine.New(), 0, nil // from the beginning of the log
		case err == nil:
			err = fmt.Errorf("no checkpoint below position %d is left", first)
		}
		return nil, 0, err
	}
}

// ExtendOffsets regenerates the end of the offset index if that was lost. It extends the index up to the given
// position, which is the end of the newest checkpoint. Otherwise Raft would have to restore an older checkpoint, and
// there may be none that is old enough.
func ExtendOffsets(store *raftstore.Store, next record.Position, logger hclog.Logger) error {
	log := store.Log()
	var gap *commitlog.OffsetGapError
	if err := log.Rewind(uint64(next)); !errors.As(err, &gap) {
		return err
	}
	m, from, err := machineBelow(store, record.Position(gap.Want))
	if err != nil {
		return err
	}
	logger.Warn("the offset index ends too early and is extended", "ends_at", gap.Want, "from", m.Next, "to", uint64(next))
	if err := log.Rewind(uint64(m.Next)); err != nil {
		return err
	}
	if err := replay(store, m, from, next, log.Publish); err != nil {
		return err
	}
	return log.SyncOffsets() // a full disk leaves new offsets only in memory, and starting Raft drops those
}
