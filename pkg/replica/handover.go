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
// slowleader.go has a fourth case.
type handover struct {
	*shared
	followers *followers.Table
	transfer  func(ctx context.Context, target string) error

	loggedUnreached string // the nodes that cannot connect to this one, as last logged
}

func (h *handover) run(ctx context.Context) {
	tick := wait.NewTicker(handoverPeriod)
	defer tick.Stop()
	hadSuccessors := false
	for {
		select {
		case <-tick.C:
			// Disks of equal size fill up together, and the followers need a moment to report that. So two checks in a
			// row must find successors.
			successors := h.successors()
			if hadSuccessors {
				h.transferToFirst("this node is the leader, and its disk is below its reserve; it transfers leadership", successors)
			}
			hadSuccessors = len(successors) > 0
			h.transferIfUnreachable()
		case req := <-h.followers.Transfers():
			h.transferOnRequest(req)
		case <-ctx.Done():
			return
		}
	}
}

// transferToFirst transfers leadership to the first of the successors that accepts it, and reports whether one did.
func (h *handover) transferToFirst(message string, successors []string) bool {
	for _, id := range successors {
		// Wait at most as long as an election takes: a slower successor would be no better.
		ctx, cancel := context.WithTimeout(context.Background(), h.transferTimeout())
		err := h.transfer(ctx, id)
		cancel()
		h.logger.Info(message, "node", h.cfg.ID, "to", id, "err", err)
		if err == nil {
			return true
		}
	}
	return false
}

// successors returns the voters above their reserve, if this node leads, is below its own reserve, and those
// voters are a majority.
func (h *handover) successors() []string {
	if !h.reserve.IsLow() {
		return nil
	}
	v := h.lastView()
	if !v.IsLeader || v.Draining {
		return nil
	}
	if d := h.followers.Disks(votersOf(v.Peers), true); d.IsMajorityAbove() {
		return d.Above
	}
	return nil
}

// transferIfUnreachable starts a handover when a majority cannot connect to this node and another voter is better
// connected. It starts none while this node repairs its log.
func (h *handover) transferIfUnreachable() {
	now := time.Now()
	if now.UnixNano() < h.noHandoverUntil.Load() {
		return
	}
	var successors, complaints []string
	isRepairing := h.repair.WaitsFor() != "" && h.store.Damage().Base == nil // a lost base checkpoint may never be repaired
	if v := h.lastView(); v.IsLeader && !v.Draining && !isRepairing {
		successors, complaints = h.followers.BetterConnected(votersOf(v.Peers))
	}
	if names := strings.Join(complaints, ", "); names != h.loggedUnreached {
		h.loggedUnreached = names
		if names != "" {
			h.logger.Warn("this node is the leader, but other nodes cannot connect to it; clients may not be able to either",
				"node", h.cfg.ID, "others", names, "better", strings.Join(successors, ", "))
		}
	}
	if len(successors) == 0 {
		return
	}
	pause := handoverRetry
	if h.transferToFirst("other nodes cannot connect to this leader; it transfers leadership", successors) {
		pause = handoverCooldown
	}
	h.noHandoverUntil.Store(now.Add(pause).UnixNano())
}

// transferOnRequest transfers leadership because a follower asks for it.
func (h *handover) transferOnRequest(req followers.Transfer) {
	v := h.lastView()
	if !v.IsLeader || v.Term != req.Term || !slices.Contains(votersOf(v.Peers), req.By) {
		return // the request was for an earlier leader
	}
	h.transferToFirst(req.By+" forwarded a request to transfer leadership", []string{req.Target})
}
