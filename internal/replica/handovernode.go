package replica

import (
	"context"
	"time"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/replica/consensus/raftnet"
	"github.com/logd-io/logd/internal/replica/leader/handover"
)

func (e *engine) newHandoverRules() *handover.Rules {
	return handover.New(handover.Config{
		ID: e.cfg.ID, Node: handoverNode{e}, Followers: e.followers, Memory: &e.handoverMemory,
		TransferTimeout: e.transferTimeout(), CPU: e.cfg.CPU, KeepsSlowLeader: e.cfg.KeepsSlowLeader, AwaitCPU: e.awaitCPU,
		Metrics: handover.Metrics{CPUWait: e.metrics.cpuWait, Slow: e.metrics.slow, SlowHandovers: e.metrics.slowHandovers},
		Logger:  e.logger,
	})
}

// handoverNode adapts an engine to handover.Node.
type handoverNode struct{ e *engine }

func (n handoverNode) Cluster() handover.Cluster {
	v := n.e.lastView()
	return handover.Cluster{Term: v.Term, LeaderID: v.LeaderID, Voters: votersOf(v.Peers), IsLeader: v.IsLeader, IsDraining: v.Draining}
}

func (n handoverNode) Changes() <-chan struct{} { return n.e.viewChanges() }

func (n handoverNode) Voters() []string { return votersOf(n.e.peers()) }

func (n handoverNode) CommitIndex() uint64 { return n.e.raft.CommitIndex() }

func (n handoverNode) IsDiskLow() bool { return n.e.reserve.IsLow() }

func (n handoverNode) IsRepairing() bool {
	return n.e.repair.WaitsFor() != "" && n.e.store.Damage().Base == nil // a lost base checkpoint may never be repaired
}

func (n handoverNode) CanLead(committed uint64) bool {
	e := n.e
	if v := e.lastView(); !v.Ready || v.Draining || !e.hasAppliedTo(committed) {
		return false
	}
	return e.repair.WaitsFor() == "" && !e.candidacy.isDelayed(time.Now()) && !e.maintainer.LacksRecords()
}

func (n handoverNode) ReportSpeed(report []byte) {
	n.e.outbox.update(func(r *raftnet.Remarks) { r.Speed = report })
}

func (n handoverNode) ReportUnreached(ids []string) {
	n.e.outbox.update(func(r *raftnet.Remarks) { r.Unreached = ids })
	n.e.metrics.unreached.Set(float64(min(len(ids), 1)))
	wait.Wake(n.e.changed) // the View shows them too
}

func (n handoverNode) Probe(id string) error { return n.e.trans.Probe(id) }

func (n handoverNode) Transfer(ctx context.Context, target string) error {
	return n.e.transfer(ctx, target)
}

func (n handoverNode) IsTransferring() bool { return n.e.transfers.Load() > 0 }
