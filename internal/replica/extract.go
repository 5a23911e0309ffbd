package replica

import (
	"errors"

	"github.com/hashicorp/raft"

	"github.com/logd-io/logd/internal/replica/consensus/repair"
	"github.com/logd-io/logd/pkg/commitlog"
)

// Entries reads consecutive entries from first to last for a peer. It stops at a missing or corrupt entry,
// and at maxBytes of data, but always allows one entry. It reads the disk and works without Raft.
func (r *Replica) Entries(first, last uint64, maxBytes int) (repair.Extract, error) {
	log := r.store.Log()
	// Followers may have acknowledged entries that this node is still storing, and this node will count those
	// acknowledgements. So it must not appear to lack the entries, or the peer would conclude that they were never
	// committed. Read Offered before the log's last index.
	offered := uint64(0)
	if e := r.engine.Load(); e != nil {
		offered = e.trans.Offered()
	}
	// Read the commit index before the entries: an entry that is committed by then cannot be replaced.
	x := repair.Extract{Commit: r.committed(), First: log.First(), Last: max(log.Last(), offered)}
	size := 0
	for i := first; i >= first && i <= min(last, x.Last); i++ {
		e, err := log.Entry(i)
		var corrupt *commitlog.CorruptError
		switch {
		case errors.Is(err, commitlog.ErrNotFound), errors.As(err, &corrupt):
			return x, nil
		case err != nil:
			return x, err
		}
		size += len(e.Data)
		if size > maxBytes && len(x.Entries) > 0 {
			break
		}
		x.Entries = append(x.Entries, e)
	}
	return x, nil
}

// committed returns the highest index that this node has and knows to be committed.
func (r *Replica) committed() uint64 {
	known := r.store.Log().Stats().Committed
	if e := r.engine.Load(); e != nil {
		known = max(known, e.raft.CommitIndex())
	}
	return known
}

// NewestCheckpoint returns this node's newest checkpoint at or below the given entry index, for a peer that has none.
// Index is 0 if there is no such checkpoint; otherwise the caller must close the state. It works without Raft.
func (r *Replica) NewestCheckpoint(maxIndex uint64) (repair.Checkpoint, error) {
	c, state, err := r.store.OpenCheckpoint(maxIndex)
	if state == nil {
		return repair.Checkpoint{}, err
	}
	return repair.Checkpoint{
		Index: c.Index, Term: c.Term, Next: c.Next, Bytes: c.Bytes,
		Config: raft.EncodeConfiguration(c.Config), ConfigIndex: c.ConfigIndex, State: state,
	}, nil
}
