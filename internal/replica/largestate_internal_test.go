package replica

import (
	"errors"

	"github.com/logd-io/logd/internal/replica/consensus/raftstore"
	"github.com/logd-io/logd/internal/replica/state/machine"
)

// corruptSink fails as a corrupt table does: after a part of the state is on disk.
type corruptSink struct{ *raftstore.Sink }

func (k corruptSink) Write(p []byte) (int, error) {
	if k.Size() > raftstore.SmallBytes {
		return 0, machine.ErrCorrupt
	}
	return k.Sink.Write(p)
}

// CheckpointCorruptState takes a checkpoint of a large state that turns out to be corrupt.
func (r *Replica) CheckpointCorruptState() error {
	snapshot, err := r.engine.Load().fsm.Snapshot()
	sink := corruptSink{r.store.NewSink(raftstore.Checkpoint{Index: r.Log().Last()}, nil)}
	return r.guard(func() error { return errors.Join(err, snapshot.Persist(sink), sink.Close()) })
}
