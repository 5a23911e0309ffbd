package replica

import (
	"github.com/logd-io/logd/internal/replica/consensus/future"
	"github.com/logd-io/logd/internal/replica/leader/maintenance"
)

func (e *engine) newMaintainer() *maintenance.Maintainer {
	return maintenance.New(maintenance.Config{
		ID: e.cfg.ID, SegmentBytes: e.cfg.SegmentBytes,
		State: e.fsm, Store: e.store, Catalog: e.topics, Reserve: e.reserve, Followers: e.followers,
		Checkpoint: e.checkpoint, ComputeCheckpoint: e.repair.ComputeCheckpoint, WakePacker: e.packer.Wake,
		IsRaftLeader: e.isRaftLeader, HasCaughtUp: e.ready.Load,
		HasAppliedLog: func() bool { return e.lastView().IsLeader },
		Lacking:       e.metrics.lacking, Logger: e.logger,
	})
}

// checkpoint takes a checkpoint. It may fail while a configuration is committed but not applied, or the
// disk is full.
func (e *engine) checkpoint() error {
	f := e.raft.Snapshot()
	future.EndWith(f, e.done)
	err := f.Error()
	if err == nil {
		e.fsm.markCheckpointed()
		e.metrics.checkpoints.Inc()
	}
	return err
}
