package replica

import (
	"github.com/hashicorp/raft"

	"github.com/logd-io/logd/internal/replica/probe"
)

// SetProbe lets this module's tests observe the replica. It must be called before Run.
func (r *Replica) SetProbe(p *probe.Probe) {
	r.probe = p
	r.repair.BeforeReplay = p.BeforeReplay
}

// probeEngine returns what a probe sees of e. It takes e's Raft, which is not in e.raft yet.
func (e *engine) probeEngine(started *raft.Raft) *probe.Engine {
	return &probe.Engine{
		Raft:      started,
		IsCurrent: e.isRunning,
		Applied:   e.fsm.applied.Load,
		IsApplying: func() bool {
			if !e.fsm.mu.TryLock() {
				return true
			}
			e.fsm.mu.Unlock()
			return false
		},
	}
}

// awaitCPU implements handover.Config.AwaitCPU.
func (s *shared) awaitCPU() {
	if s.probe != nil && s.probe.AwaitCPU != nil {
		s.probe.AwaitCPU()
	}
}
