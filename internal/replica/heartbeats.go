package replica

import (
	"context"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/replica/consensus/followers"
)

const (
	// quietPeriod is how long a leader's log must stay the same before the leader is quiet.
	quietPeriod = time.Second
	// quietFactor stretches the pauses between the heartbeats of a quiet leader. The library pauses for a tenth to a fifth
	// of the heartbeat timeout, so a quiet leader pauses for at most two fifths.
	quietFactor = 2
)

// heartbeatPacer halves the rate of heartbeats while this node is a quiet leader, since they take most of an idle
// node's CPU time. A leader is quiet if its log has not grown for quietPeriod, every follower responds, and it is not
// transferring leadership.
//
// The library derives the pause from its heartbeat timeout, so a quiet leader doubles that timeout. It restores the timeout
// at once for a transfer or a change of its View, and otherwise at the next tick. The leader's lease and the followers'
// timeouts stay the same, so a failover takes no longer. But a stall of three fifths of the timeout can start an
// election, where a busy leader survives four fifths.
type heartbeatPacer struct {
	*shared
	raft         *raft.Raft
	followers    *followers.Table
	transferring <-chan struct{}
}

func (h *heartbeatPacer) run(ctx context.Context) {
	tick := wait.NewTicker(quietPeriod)
	defer tick.Stop()
	var last uint64 // the end of the log at the last tick
	wasQuiet := false
	changed := h.viewChanges()
	for {
		isQuiet := false
		select {
		case <-tick.C:
			before := last
			v := h.lastView()
			last = h.raft.LastIndex()
			isQuiet = last == before && v.IsLeader && h.transfers.Load() == 0 && h.hasAllFollowers(v)
		case <-changed:
			changed = h.viewChanges()
		case <-h.transferring:
		case <-ctx.Done():
			return
		}
		switch {
		case isQuiet && !wasQuiet:
			h.setHeartbeatTimeout(quietFactor * h.cfg.Heartbeat)
		case wasQuiet && !isQuiet:
			h.setHeartbeatTimeout(h.cfg.Heartbeat)
		}
		wasQuiet = isQuiet
	}
}

// hasAllFollowers reports whether every other node of v has responded within the heartbeat timeout.
func (h *heartbeatPacer) hasAllFollowers(v View) bool {
	return !slices.ContainsFunc(v.Peers, func(p Peer) bool {
		return p.ID != h.cfg.ID && time.Since(h.followers.AnsweredAt(p.ID)) > h.cfg.Heartbeat
	})
}

// setHeartbeatTimeout changes Raft's heartbeat timeout, and the election timeout, which may not be shorter. A shorter
// timeout takes effect at once.
func (h *heartbeatPacer) setHeartbeatTimeout(d time.Duration) {
	c := h.raft.ReloadableConfig()
	c.HeartbeatTimeout = d
	c.ElectionTimeout = d
	if err := h.raft.ReloadConfig(c); err != nil {
		h.logger.Error("cannot change the rate of heartbeats", "node", h.cfg.ID, "err", err)
	}
}
