package replica

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/logd-io/logd/internal/wait"
	"github.com/logd-io/logd/pkg/replica/followers"
)

const (
	// handoverPeriod is how often a leader checks whether another node should lead.
	handoverPeriod = time.Second
	// handoverCooldown is the least time between two handovers that this node starts because others cannot connect to
	// it. handoverRetry applies instead if no other node took over.
	handoverCooldown = time.Minute
	handoverRetry    = 5 * time.Second
)

// handover transfers leadership in three cases: only this node's low disk keeps the cluster from accepting records (a
// follower's low disk would not), other nodes cannot connect to this node, or a follower asks for a transfer.
func (e *engine) handover() {
	tick := wait.NewTicker(handoverPeriod)
	defer tick.Stop()
	hadSuccessors := false
	for {
		select {
		case <-tick.C:
			// Disks of equal size fill up together, and the followers need a moment to report that. So two checks in a
			// row must find successors.
			successors := e.successors()
			if hadSuccessors {
				e.transferToFirst("this node is the leader, and its disk is below its reserve; it transfers leadership", successors)
			}
			hadSuccessors = len(successors) > 0
			e.transferIfUnreachable()
		case req := <-e.followers.Transfers():
			e.transferOnRequest(req)
		case <-e.stop:
			return
		}
	}
}

// transferToFirst transfers leadership to the first of the successors that accepts it, and reports whether one did.
func (e *engine) transferToFirst(message string, successors []string) bool {
	for _, id := range successors {
		// Wait at most as long as an election takes: a slower successor would be no better.
		ctx, cancel := context.WithTimeout(context.Background(), e.r.transferTimeout())
		err := e.r.Transfer(ctx, id)
		cancel()
		e.r.logger.Info(message, "node", e.r.cfg.ID, "to", id, "err", err)
		if err == nil {
			return true
		}
	}
	return false
}

// successors returns the voters above their reserve, if this node leads, is below its own reserve, and those
// voters are a majority.
func (e *engine) successors() []string {
	if !e.r.reserve.IsLow() {
		return nil
	}
	v := e.r.View()
	if !v.IsLeader || v.Draining {
		return nil
	}
	if d := e.followers.Disks(votersOf(v.Peers), true); d.IsMajorityAbove() {
		return d.Above
	}
	return nil
}

// transferIfUnreachable starts a handover when a majority cannot connect to this node and another voter is better
// connected. It starts none while this node repairs its log.
func (e *engine) transferIfUnreachable() {
	now := time.Now()
	if now.UnixNano() < e.r.noHandoverUntil.Load() {
		return
	}
	var successors, complaints []string
	isRepairing := e.r.WaitsFor() != "" && e.r.store.Damage().Base == nil // a lost base checkpoint may never be repaired
	if v := e.r.View(); v.IsLeader && !v.Draining && !isRepairing {
		successors, complaints = e.followers.BetterConnected(votersOf(v.Peers))
	}
	if names := strings.Join(complaints, ", "); names != e.loggedUnreached {
		e.loggedUnreached = names
		if names != "" {
			e.r.logger.Warn("this node is the leader, but other nodes cannot connect to it; clients may not be able to either",
				"node", e.r.cfg.ID, "others", names, "better", strings.Join(successors, ", "))
		}
	}
	if len(successors) == 0 {
		return
	}
	pause := handoverRetry
	if e.transferToFirst("other nodes cannot connect to this leader; it transfers leadership", successors) {
		pause = handoverCooldown
	}
	e.r.noHandoverUntil.Store(now.Add(pause).UnixNano())
}

// transferOnRequest transfers leadership because a follower asks for it.
func (e *engine) transferOnRequest(req followers.Transfer) {
	v := e.r.View()
	if !v.IsLeader || v.Term != req.Term || !slices.Contains(votersOf(v.Peers), req.By) {
		return // the request was for an earlier leader
	}
	e.transferToFirst(req.By+" forwarded a request to transfer leadership", []string{req.Target})
}
