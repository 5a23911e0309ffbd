package replica

import (
	"slices"
	"time"

	"github.com/logd-io/logd/internal/wait"
)

const (
	// quietPeriod is how long a leader's log must stay the same before the leader is quiet.
	quietPeriod = time.Second
	// quietFactor stretches the pauses between the heartbeats of a quiet leader. The library pauses for a tenth to a fifth
	// of the heartbeat timeout, so a quiet leader pauses for at most two fifths.
	quietFactor = 2
)

// paceHeartbeats halves the rate of heartbeats while this node is a quiet leader, since they take most of an idle
// node's CPU time. A leader is quiet if its log has not grown for quietPeriod, every follower answers, and it is not
// transferring leadership.
//
// The library derives the pause from its heartbeat timeout, so a quiet leader doubles that timeout. It restores the timeout
// at once for a transfer or a change of its View, and otherwise at the next tick. The leader's lease and the followers'
// timeouts stay the same, so a failover takes no longer. But a stall of three fifths of the timeout can start an
// election, where a busy leader survives four fifths.
func (e *engine) paceHeartbeats() {
	tick := wait.NewTicker(quietPeriod)
	defer tick.Stop()
	var last uint64 // the end of the log at the last tick
	for wasQuiet, changed := false, e.r.Changes(); ; {
		isQuiet := false
		select {
		case <-tick.C:
			before := last
			v := e.r.View()
			last = e.raft.LastIndex()
			isQuiet = last == before && v.IsLeader && e.r.transfers.Load() == 0 && e.hasAllFollowers(v)
		case <-changed:
			changed = e.r.Changes()
		case <-e.transferring:
		case <-e.stop:
			return
		}
		switch {
		case isQuiet && !wasQuiet:
			e.setHeartbeatTimeout(quietFactor * e.r.cfg.Heartbeat)
		case wasQuiet && !isQuiet:
			e.setHeartbeatTimeout(e.r.cfg.Heartbeat)
		}
		wasQuiet = isQuiet
	}
}

// hasAllFollowers reports whether every other node of v has answered within the heartbeat timeout.
func (e *engine) hasAllFollowers(v View) bool {
	return !slices.ContainsFunc(v.Peers, func(p Peer) bool {
		return p.ID != e.r.cfg.ID && time.Since(e.followers.AnsweredAt(p.ID)) > e.r.cfg.Heartbeat
	})
}

// setHeartbeatTimeout changes Raft's heartbeat timeout, and the election timeout, which may not be shorter. A shorter
// timeout takes effect at once.
func (e *engine) setHeartbeatTimeout(d time.Duration) {
	c := e.raft.ReloadableConfig()
	c.HeartbeatTimeout = d
	c.ElectionTimeout = d
	if err := e.raft.ReloadConfig(c); err != nil {
		e.r.logger.Error("cannot change the rate of heartbeats", "node", e.r.cfg.ID, "err", err)
	}
}
