package control

import (
	"google.golang.org/grpc/connectivity"

	"github.com/logd-io/logd/internal/base/observe/events"
)

// addEvents adds an event for each difference between the previous and the current status. It compares complete states,
// so the events describe the result and not the steps that led to it.
func (l *loop) addEvents(before, after *Status) {
	log := l.c.cfg.Events
	if log == nil {
		return
	}
	if before.ClusterID == "" && after.ClusterID != "" {
		log.Addf("cluster", events.Info, "", "the cluster is %s", after.ClusterID)
	}
	old := make(map[string]*NodeStatus, len(before.Nodes))
	var oldLeader string
	for i := range before.Nodes {
		n := &before.Nodes[i]
		old[n.ID] = n
		if n.Leader {
			oldLeader = n.ID
		}
	}
	newLeader := ""
	for i := range after.Nodes {
		n := &after.Nodes[i]
		was := old[n.ID]
		delete(old, n.ID)
		if was == nil {
			log.Addf("found", events.Info, n.ID, "found at %s", n.Addr)
			was = &NodeStatus{Connection: connectivity.Idle.String(), Addr: n.Addr}
		}
		l.addNodeEvents(was, n)
		if n.Leader {
			newLeader = n.ID
		}
	}
	for id, n := range old {
		log.Addf("gone", events.Warning, id, "is no longer in the cluster or in discovery; its address was %s", n.Addr)
	}
	switch {
	case newLeader == oldLeader && before.Term == after.Term:
	case newLeader == "" && oldLeader != "":
		log.Addf("leaderless", events.Warning, "", "no leader can be reached (term %d): produces are held", after.Term)
	case newLeader != "":
		log.Addf("leader", events.Info, newLeader, "leads (term %d): produces go there", after.Term)
	}
}

func (l *loop) addNodeEvents(was, n *NodeStatus) {
	log := l.c.cfg.Events
	isDown := func(n *NodeStatus) bool { return n.Connection == connectivity.TransientFailure.String() }
	// change adds an event when a state begins or ends.
	change := func(was, is bool, kind string, s events.Severity, begins, ends string) {
		switch {
		case is && !was:
			log.Add(events.Event{Kind: kind, Severity: s, Node: n.ID, Text: begins})
		case was && !is:
			log.Add(events.Event{Kind: kind + "_over", Severity: events.Info, Node: n.ID, Text: ends})
		}
	}
	if was.Addr != n.Addr {
		log.Addf("moved", events.Info, n.ID, "moved from %s to %s", was.Addr, n.Addr)
	}
	switch {
	case isDown(n) && !isDown(was):
		log.Addf("unreachable", events.Warning, n.ID, "cannot be reached at %s", n.Addr)
	case isDown(was) && n.Connection == connectivity.Ready.String():
		log.Addf("reachable", events.Info, n.ID, "can be reached again")
	}
	change(was.Draining, n.Draining, "draining", events.Info, "drains: it gets no new requests", "is no longer draining")
	change(was.Ejected, n.Ejected, "ejected", events.Warning, "ejected: the proxy suspends it because requests failed on it: "+n.Failure, "is no longer ejected: the proxy tries it again")
	// A verdict also ends when the node stops responding, which is no recovery.
	if n.SlowReason != "" || n.Readable || n.Leader {
		change(was.SlowReason != "", n.SlowReason != "", "slow", events.Warning, "slow: the proxy avoids it, because "+n.SlowEvidence, "is no longer avoided as slow")
	}
	change(was.CutOff, n.CutOff, "cut_off", events.Warning, "cut off: it does not know the current leader, so the proxy does not read from it", "is not cut off any more")
	isBehind := func(n *NodeStatus) bool { return l.c.cfg.MaxLag > 0 && n.Watched && n.Lag > l.c.cfg.MaxLag }
	change(isBehind(was), isBehind(n), "behind", events.Warning, "is too far behind to be read from", "has caught up")
	if n.Problem != "" && n.Problem != was.Problem {
		log.Addf("alien", events.Error, n.ID, "gets no request: %s", n.Problem)
	}
}
