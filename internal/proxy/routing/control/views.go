package control

import (
	"cmp"
	"time"

	"github.com/logd-io/logd/internal/base/observe/events"
	"github.com/logd-io/logd/internal/proxy/routing/upstream"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/protocol"
	"github.com/logd-io/logd/pkg/discovery"
)

// onView records a view from k's node.
func (l *loop) onView(k *link, v *nodev1.ClusterView) {
	k.live = true
	m, s := l.owner(k)
	if k.isBroken() {
		l.onLateView(m, s, v)
		return
	}
	// The pin is corrected first, or the view that proves it corrupt would be dismissed as foreign.
	l.correctPin(v)
	k.identified = false
	k.otherCluster = ""
	if l.isForeign(v) {
		k.otherCluster = v.ClusterId
		k.otherName = upstream.Name(v.NodeId)
		k.isSuccessor = continues(v, l.expectedCluster())
	}
	switch {
	case m != nil:
		if why := l.identityMismatch(m.id, v); why != "" {
			l.c.metrics.mismatches.Inc()
			if m.mismatch != why {
				l.log.Error("a node reports an unexpected identity; the proxy sends it no requests", "node", m.id, "addr", m.node.Addr(), "err", why)
			}
			// Nothing of this view is learned: a foreign term or leader would displace those of the pinned cluster
			// (X3).
			m.mismatch = why
			m.setView(nil, time.Time{})
			return
		}
		m.mismatch = ""
		k.identified = v.ClusterId != ""
		m.zone = v.Zone
		m.setView(v, time.Now())
		l.detectRewind(m, v)
	case s != nil:
		if why := l.identityMismatch(v.NodeId, v); why != "" {
			l.c.metrics.mismatches.Inc()
			if s.mismatch != why {
				l.log.Error("the node at a discovered address reports an unexpected identity; the proxy ignores it", "addr", s.node.Addr(), "node", v.NodeId, "err", why)
			}
			s.id, s.mismatch = "", why
			return
		}
		s.id, s.mismatch = v.NodeId, ""
	default:
		return
	}
	l.learn(v)
}

// onLateView handles a view that the node sent before its connection broke, but that arrived after the loop
// noticed the break. The view may name the leader. It must not mark the node as reachable: a connection that
// stays broken has no further state change that would clear the mark.
func (l *loop) onLateView(m *member, s *seed, v *nodev1.ClusterView) {
	switch {
	case m != nil && l.identityMismatch(m.id, v) == "":
		l.detectRewind(m, v)
		l.learn(v)
	case s != nil && l.identityMismatch(v.NodeId, v) == "":
		l.learn(v)
	}
}

// detectRewind resets the known leadership if m's view v names a leader in a lower term than m has reported before.
// A node never forgets a term, so m runs on an older copy of its disk. Electing that leader took a majority
// of such nodes.
func (l *loop) detectRewind(m *member, v *nodev1.ClusterView) {
	if v.LeaderId != "" && v.Term < m.term {
		l.log.Error("the nodes are back in an earlier term: they run on older copies of their disks, and records written after those copies are lost",
			"node", m.id, "term", v.Term, "before", m.term)
		l.c.cfg.Events.Addf("rewound", events.Error, m.id, "is back in term %d from %d: it runs on an older copy of its disk", v.Term, m.term)
		l.isSupported = false
		l.lead = leadership{}
		l.peers = peers{}
		l.hinted = discovery.Node{}
		// Each other node would otherwise report the same rewind, and reset the leadership again.
		for _, other := range l.members {
			other.term = 0
		}
	}
	m.term = max(m.term, v.Term)
}

// expectedCluster returns the pinned cluster or, until there is one, the cluster from before the start.
func (l *loop) expectedCluster() string { return cmp.Or(l.cluster, l.former) }

// isForeign reports whether v names a cluster that the proxy must not serve.
func (l *loop) isForeign(v *nodev1.ClusterView) bool {
	switch {
	case v.ClusterId == "":
		return false
	case l.cluster == "":
		return l.former != "" && !continues(v, l.former)
	}
	return v.ClusterId != l.cluster
}

// identityMismatch returns why view v, expected from node id, must be ignored. It returns "" if v is valid.
func (l *loop) identityMismatch(id string, v *nodev1.ClusterView) string {
	switch {
	case l.isForeign(v):
		return "it belongs to cluster " + v.ClusterId + ", not " + l.expectedCluster()
	case v.NodeId != id && v.ClusterId == "" && upstream.Name(v.NodeId) == upstream.Name(id):
		return "it calls itself " + v.NodeId + ": it is back without its data, and logd members says what to do"
	case v.NodeId != id:
		return "it calls itself " + v.NodeId
	}
	return ""
}

// learn records the cluster id, leader and peers from v. It ignores a node that is in no cluster.
func (l *loop) learn(v *nodev1.ClusterView) {
	if v.ClusterId == "" {
		return
	}
	if l.cluster == "" {
		l.cluster = v.ClusterId
		l.log.Info("cluster found", "cluster", v.ClusterId, "node", v.NodeId)
	}
	l.isPinFinal = l.isPinFinal || confirmsCluster(v)
	l.isSupported = l.isSupported || v.Format >= protocol.Oldest && protocol.CheckView(v) == nil
	l.denial = v.Denial
	l.observeLeader(v.NodeId, v.Term, v.LeaderId)
	fromLeader := v.NodeId == v.LeaderId
	switch {
	case len(v.Peers) == 0:
	case v.Term < l.peers.term:
	case v.Term == l.peers.term && l.peers.fromLeader && !fromLeader:
		// A follower may lack the leader's newest change of members.
	default:
		l.peers = peers{term: v.Term, fromLeader: fromLeader, list: v.Peers}
	}
}

func (l *loop) observeLeader(from string, term uint64, leader string) {
	if term > l.lead.term {
		// The hinted address belongs to an earlier leader, and would keep a removed node known.
		l.hinted = discovery.Node{}
	}
	if l.lead.observe(from, term, leader) {
		l.log.Error("the nodes report two leaders for one term", "term", term, "leader", l.lead.leader, "other", leader, "node", from)
	}
}

// onNotLeader records a node's NOT_LEADER response.
func (l *loop) onNotLeader(from, leader, addr string, term uint64) {
	m := l.members[from]
	if m == nil || m.mismatch != "" {
		return // the request used an outdated table
	}
	l.observeLeader(from, term, leader)
	isCurrent := leader == l.lead.leader && term == l.lead.term
	if leader != "" && addr != "" && isCurrent {
		l.hinted = discovery.Node{ID: leader, RPCAddr: addr}
	}
}
