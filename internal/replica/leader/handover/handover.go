package handover

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/replica/consensus/followers"
)

const (
	// handoverPeriod is how often a leader checks whether another node should lead.
	handoverPeriod = time.Second
	// handoverCooldown is the least time between two handovers that this node starts because others cannot connect to
	// it. handoverRetry applies instead if no other node took over.
	handoverCooldown = time.Minute
	handoverRetry    = 5 * time.Second
)

// WatchFollowers transfers leadership in three cases: only this node's low disk keeps the cluster from accepting
// records (a follower's low disk would not), other nodes cannot connect to this node, or a follower asks for a
// transfer. It blocks until ctx ends.
func (r *Rules) WatchFollowers(ctx context.Context) {
	h := followerWatch{Config: r.cfg}
	h.run(ctx)
}

// followerWatch is the state of WatchFollowers.
type followerWatch struct {
	Config

	loggedUnreached string // the nodes that cannot connect to this one, as last logged
}

func (h *followerWatch) run(ctx context.Context) {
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
		case req := <-h.Followers.Transfers():
			h.transferOnRequest(req)
		case <-ctx.Done():
			return
		}
	}
}

// transferToFirst transfers leadership to the first of the successors that accepts it, and reports whether one did.
func (h *followerWatch) transferToFirst(message string, successors []string) bool {
	for _, id := range successors {
		// Wait at most as long as an election takes: a slower successor would be no better.
		ctx, cancel := context.WithTimeout(context.Background(), h.TransferTimeout)
		err := h.Node.Transfer(ctx, id)
		cancel()
		h.Logger.Info(message, "node", h.ID, "to", id, "err", err)
		if err == nil {
			return true
		}
	}
	return false
}

// successors returns the voters above their reserve, if this node leads, is below its own reserve, and those
// voters are a majority.
func (h *followerWatch) successors() []string {
	if !h.Node.IsDiskLow() {
		return nil
	}
	v := h.Node.Cluster()
	if !v.IsLeader || v.IsDraining {
		return nil
	}
	if d := h.Followers.Disks(v.Voters, true); d.IsMajorityAbove() {
		return d.Above
	}
	return nil
}

// transferIfUnreachable starts a handover when a majority cannot connect to this node and another voter is better
// connected. It starts none while this node repairs its log.
func (h *followerWatch) transferIfUnreachable() {
	now := time.Now()
	if now.UnixNano() < h.Memory.noHandoverUntil.Load() {
		return
	}
	var successors, complaints []string
	isRepairing := h.Node.IsRepairing()
	if v := h.Node.Cluster(); v.IsLeader && !v.IsDraining && !isRepairing {
		successors, complaints = h.Followers.BetterConnected(v.Voters)
	}
	if names := strings.Join(complaints, ", "); names != h.loggedUnreached {
		h.loggedUnreached = names
		if names != "" {
			h.Logger.Warn("this node is the leader, but other nodes cannot connect to it; clients may not be able to either",
				"node", h.ID, "others", names, "better", strings.Join(successors, ", "))
		}
	}
	if len(successors) == 0 {
		return
	}
	pause := handoverRetry
	if h.transferToFirst("other nodes cannot connect to this leader; it transfers leadership", successors) {
		pause = handoverCooldown
	}
	h.Memory.noHandoverUntil.Store(now.Add(pause).UnixNano())
}

// transferOnRequest transfers leadership because a follower asks for it.
func (h *followerWatch) transferOnRequest(req followers.Transfer) {
	v := h.Node.Cluster()
	if !v.IsLeader || v.Term != req.Term || !slices.Contains(v.Voters, req.By) {
		return // the request was for an earlier leader
	}
	h.transferToFirst(req.By+" forwarded a request to transfer leadership", []string{req.Target})
}
