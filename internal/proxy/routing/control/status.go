package control

import (
	"maps"
	"slices"
	"time"

	"google.golang.org/grpc/connectivity"

	"github.com/logd-io/logd/internal/proxy/routing/route"
	"github.com/logd-io/logd/internal/proxy/routing/upstream"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
)

// Status is control's state, for operators and metrics. It is immutable.
type Status struct {
	ClusterID string
	OtherID   string // a foreign cluster that some of our nodes belong to; empty: none
	Term      uint64
	// ReplacedBy is the cluster that has taken the place of ours (replaced.go). Empty: none.
	ReplacedBy string
	// LeaderID is the leader, if it is reachable or another node's view names it. Empty: none is known.
	LeaderID string
	// LastLeaderAt is the last time, as of this Status, at which a leader was reachable. Until there is one, it is
	// when Run began.
	LastLeaderAt time.Time
	Nodes        []NodeStatus
	// Peers is Raft's configuration, or empty until a view has had it. Nodes lacks a peer whose address is unknown,
	// and has a removed node for as long as discovery names it.
	Peers []*nodev1.Peer

	seeds []*upstream.Node // the discovered addresses without a live node, sorted
}

// Unreachable returns the address of a node or a seed, and why the proxy cannot connect to it. It returns a nil
// error if the proxy is connected to any node, or no attempt has failed.
func (s *Status) Unreachable() (addr string, _ error) {
	var all []*upstream.Node
	for _, n := range s.Nodes {
		if n.Connection == connectivity.Ready.String() {
			return "", nil
		}
		all = append(all, n.node)
	}
	for _, n := range append(all, s.seeds...) {
		if err := n.Failure(); err != nil {
			return n.Addr(), err
		}
	}
	return "", nil
}

// NodeStatus is one node in a Status.
type NodeStatus struct {
	ID, Addr         string
	Zone             string // empty: it has reported none
	Connection       string // grpc's name of the state
	Watched          bool   // views are coming in
	BeyondWatchLimit bool   // it has identified itself, and is asked for no further views
	HasView          bool   // a view has arrived; Ready, Draining, Position and Lag are from the last one
	OnlyDefault      bool   // Position is also the next offset of "default"
	Ready            bool
	Draining         bool
	DiskLow          bool
	Ejected          bool // suspended after requests failed on it
	CutOff           bool // there is a leader, but this node has known none for a while
	HasNoCluster     bool // it responds, and is in no cluster yet
	Readable         bool // among the followers of the table
	Leader           bool // the leader of the table
	Position         record.Position
	Lag              uint64 // records behind the newest known
	Problem          string // why it gets no request at all; empty: no problem
	Failure          string // why it is ejected; empty: it is not
	SlowReason       string // how it is slow, if it is avoided for that: "probes", "reads" or "lag"
	SlowEvidence     string // the measurement behind SlowReason, as a sentence

	Version  string  // from the last view; empty: unknown
	DiskFree *uint64 // in bytes, from the last view; nil: unknown

	node *upstream.Node
}

// InFlight is the number of calls open to the node now.
func (n NodeStatus) InFlight() int64 { return n.node.InFlight() }

// Status returns control's state as of its last update.
func (c *Control) Status() *Status { return c.status.Load() }

// otherCluster returns the id of a foreign cluster that a member or seed belongs to, or "".
func (l *loop) otherCluster(ms []*member) string {
	for _, m := range ms {
		if m.otherCluster != "" {
			return m.otherCluster
		}
	}
	others := make([]string, 0, len(l.seeds))
	for _, s := range l.seeds {
		if s.link != nil && s.otherCluster != "" {
			others = append(others, s.otherCluster)
		}
	}
	if len(others) == 0 {
		return ""
	}
	return slices.Min(others)
}

// confirmedLeader returns the leader's id if spec has a leader or a view in ms names it, and "" otherwise. Without
// such evidence, the last known leader may be long gone.
func (l *loop) confirmedLeader(ms []*member, spec *route.Spec) string {
	id := l.lead.current()
	if spec.Leader != nil || slices.ContainsFunc(ms, func(m *member) bool {
		return m.view != nil && m.view.Term == l.lead.term && m.view.LeaderId == id
	}) {
		return id
	}
	return ""
}

// describe returns the loop's current state as a Status.
func (l *loop) describe(ms []*member, spec *route.Spec, now time.Time) *Status {
	st := &Status{ClusterID: l.cluster, OtherID: l.otherCluster(ms), Term: l.lead.term, LeaderID: l.confirmedLeader(ms, spec), LastLeaderAt: l.lastLeaderAt}
	st.Peers = l.peers.list
	st.ReplacedBy = l.replacement(ms)
	for _, addr := range slices.Sorted(maps.Keys(l.seeds)) {
		if s := l.seeds[addr]; s.link != nil {
			st.seeds = append(st.seeds, s.node)
		}
	}
	top := highestPosition(ms)
	for _, m := range ms {
		n := NodeStatus{
			ID: m.id, Addr: m.node.Addr(), Zone: m.zone, Connection: m.state.String(), Watched: m.live,
			Ejected: m.isEjected(now), CutOff: spec.Leader != nil && m.isCutOff(now, l.c.cfg.StallAfter), Problem: m.mismatch, Lag: m.lag(top), node: m.node,
			Leader: spec.Leader == route.Upstream(m.node), Readable: slices.Contains(spec.Followers, route.Upstream(m.node)),
		}
		n.BeyondWatchLimit = m.identified && !m.shouldWatch
		n.SlowReason = string(m.slow.Reason)
		n.SlowEvidence = m.slow.Evidence
		if err := m.tooOld(); err != nil {
			n.Problem = err.Error()
		}
		if n.Ejected {
			n.Failure = m.failure
		}
		if m.view != nil {
			n.HasNoCluster = m.view.ClusterId == ""
			n.OnlyDefault = m.view.OffsetsArePositions
			n.HasView = true
			n.Ready = m.view.Ready
			n.Draining = m.view.Draining
			n.Position = m.position()
			n.DiskLow = m.view.DiskLow
			n.Version = m.view.Version
			n.DiskFree = m.view.DiskFreeBytes
		}
		st.Nodes = append(st.Nodes, n)
	}
	return st
}
