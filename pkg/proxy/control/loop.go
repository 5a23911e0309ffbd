package control

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/status"

	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
	"github.com/logd-io/logd/pkg/discovery"
	"github.com/logd-io/logd/pkg/internal/events"
	"github.com/logd-io/logd/pkg/proxy/upstream"
)

// loop is the state of Run's goroutine. No other goroutine touches it.
type loop struct {
	c       *Control
	ctx     context.Context //nolint:containedctx // Run's; loop lives inside Run
	workers *sync.WaitGroup // the goroutines of all links
	log     hclog.Logger

	sets    [][]discovery.Node // newest of each source
	seeds   map[string]*seed   // by address
	members map[string]*member // by id

	cluster string // the pinned uuid; once set, never changes
	lead    leadership
	peers   peers
	hinted  discovery.Node // the leader of lead.term, if a NotLeader answer gave its address

	ledAt  time.Time // when a table last had a leader, or Run began
	leader string    // lead.current() when settle ran last

	usage usage

	shown string // the newest table's followers as text, for the log
}

// peers is the Raft configuration from the best view so far.
type peers struct {
	term       uint64
	fromLeader bool // the leader of this term sent it; within the term, only the leader can replace it
	list       []*nodev1.Peer
}

func newLoop(ctx context.Context, c *Control, workers *sync.WaitGroup) *loop {
	return &loop{
		c: c, ctx: ctx, workers: workers, log: c.log,
		sets:    make([][]discovery.Node, len(c.cfg.Sources)),
		seeds:   map[string]*seed{},
		members: map[string]*member{},
		ledAt:   time.Now(),
	}
}

// close closes the connections that the Pool does not own.
func (l *loop) close() {
	for _, s := range l.seeds {
		l.closeSeed(s)
	}
}

// open returns a link to n, and starts the goroutine that reports its connection state.
func (l *loop) open(n *upstream.Node) *link {
	k := &link{node: n, state: connectivity.Idle}
	k.ctx, k.cancel = context.WithCancel(l.ctx)
	l.workers.Go(func() { l.c.follow(k) })
	return k
}

func (l *loop) closeSeed(s *seed) {
	if s.link != nil {
		s.cancel()
		_ = s.node.Close() // only control used it
		s.link = nil
	}
}

// owner returns the member or the seed that k belongs to. Both are nil if k was released.
func (l *loop) owner(k *link) (*member, *seed) {
	if m := l.members[k.node.ID()]; m != nil && m.link == k {
		return m, nil
	}
	if s := l.seeds[k.node.Addr()]; s != nil && s.link == k {
		return nil, s
	}
	return nil, nil
}

// connection records the state of k's connection.
func (l *loop) connection(k *link, s connectivity.State) {
	k.state = s
	if s == connectivity.Ready {
		k.retryAt = time.Time{} // a new connection, so the last watch's backoff does not apply
	} else {
		k.met = false
	}
	if k.isBroken() {
		// The node may come back empty, behind, or in another cluster.
		k.other = ""
		if m, _ := l.owner(k); m != nil {
			m.saw(nil, time.Time{})
			m.alien = ""
		}
	}
}

// watchEnded records that k's watch has ended. err is nil if the loop stopped it.
func (l *loop) watchEnded(k *link, err error) {
	k.stopWatch()
	k.stopWatch = nil
	wasLive := k.live
	k.live = false
	if err == nil || k.ctx.Err() != nil {
		return
	}
	if wasLive {
		k.barren = 0
	} else {
		k.barren++
	}
	k.retryAt = time.Now().Add(retryIn(k.barren))
	reason := reasonOf(err)
	l.c.metrics.watchEnds.WithLabelValues(reason).Inc()
	l.log.Debug("watch ended", "node", k.node.ID(), "addr", k.node.Addr(), "reason", reason, "err", err)
}

// viewed records a view from k's node.
func (l *loop) viewed(k *link, v *nodev1.ClusterView) {
	k.live = true
	m, s := l.owner(k)
	if k.isBroken() {
		l.viewedLate(m, s, v)
		return
	}
	k.met, k.other = false, ""
	if v.ClusterId != "" && l.cluster != "" && v.ClusterId != l.cluster {
		k.other = v.ClusterId
	}
	switch {
	case m != nil:
		if why := l.alien(m.id, v); why != "" {
			l.c.metrics.aliens.Inc()
			if m.alien != why {
				l.log.Error("a node reports an unexpected identity; the proxy sends it no requests", "node", m.id, "addr", m.node.Addr(), "err", why)
			}
			m.alien = why
			m.saw(nil, time.Time{})
			return
		}
		m.alien, k.met = "", v.ClusterId != ""
		m.saw(v, time.Now())
		l.rewind(m, v)
	case s != nil:
		if why := l.alien(v.NodeId, v); why != "" {
			l.c.metrics.aliens.Inc()
			if s.alien != why {
				l.log.Error("the node at a discovered address reports an unexpected identity; the proxy ignores it", "addr", s.node.Addr(), "node", v.NodeId, "err", why)
			}
			s.id, s.alien = "", why
			return
		}
		s.id, s.alien = v.NodeId, ""
	default:
		return
	}
	l.learn(v)
}

// viewedLate handles a view that the node sent before its connection broke, but that arrived after the loop
// noticed the break. The view may name the leader. It must not mark the node as reachable: a connection that
// stays broken has no further state change that would clear the mark.
func (l *loop) viewedLate(m *member, s *seed, v *nodev1.ClusterView) {
	switch {
	case m != nil && l.alien(m.id, v) == "":
		l.rewind(m, v)
		l.learn(v)
	case s != nil && l.alien(v.NodeId, v) == "":
		l.learn(v)
	}
}

// rewind resets the known leadership if m's view v names a leader in a lower term than m has reported before.
// A node never forgets a term, so m runs on an older copy of its disk. Electing that leader took a majority
// of such nodes.
func (l *loop) rewind(m *member, v *nodev1.ClusterView) {
	if v.LeaderId != "" && v.Term < m.term {
		l.log.Error("the nodes are back in an earlier term: they run on older copies of their disks, and records written after those copies are lost",
			"node", m.id, "term", v.Term, "before", m.term)
		l.c.cfg.Events.Addf("rewound", events.Error, m.id, "is back in term %d from %d: it runs on an older copy of its disk", v.Term, m.term)
		l.lead, l.peers, l.hinted = leadership{}, peers{}, discovery.Node{}
		for _, other := range l.members {
			other.term = 0
		}
	}
	m.term = max(m.term, v.Term)
}

// alien returns why view v, expected from node id, must be ignored. It returns "" if v is valid.
func (l *loop) alien(id string, v *nodev1.ClusterView) string {
	switch {
	case v.ClusterId != "" && l.cluster != "" && v.ClusterId != l.cluster:
		return "it belongs to cluster " + v.ClusterId + ", not " + l.cluster
	case v.NodeId != id && v.ClusterId == "" && name(v.NodeId) == name(id):
		return "it calls itself " + v.NodeId + ": it is back without its data, and logd members says what to do"
	case v.NodeId != id:
		return "it calls itself " + v.NodeId
	}
	return ""
}

// name returns the part of a node's id that is also in its certificate.
func name(id string) string {
	return id[:max(0, strings.LastIndexByte(id, '.'))]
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
	l.hear(v.NodeId, v.Term, v.LeaderId)
	fromLeader := v.NodeId == v.LeaderId
	switch {
	case len(v.Peers) == 0:
	case v.Term < l.peers.term:
	case v.Term == l.peers.term && l.peers.fromLeader && !fromLeader:
	default:
		l.peers = peers{term: v.Term, fromLeader: fromLeader, list: v.Peers}
	}
}

func (l *loop) hear(from string, term uint64, leader string) {
	if term > l.lead.term {
		l.hinted = discovery.Node{}
	}
	if l.lead.hear(from, term, leader) {
		l.log.Error("the nodes report two leaders for one term", "term", term, "leader", l.lead.leader, "other", leader, "node", from)
	}
}

// notLeader records a node's NOT_LEADER answer.
func (l *loop) notLeader(from, leader, addr string, term uint64) {
	m := l.members[from]
	if m == nil || m.alien != "" {
		return // the request used an outdated table
	}
	l.hear(from, term, leader)
	if leader != "" && addr != "" && leader == l.lead.leader && term == l.lead.term {
		l.hinted = discovery.Node{ID: leader, RPCAddr: addr}
	}
}

// failed records that a request failed on a node. The leader is never ejected, since no other node can replace it.
func (l *loop) failed(id string, err error) {
	m := l.members[id]
	if m == nil || id == l.lead.current() || status.Code(err) == codes.Canceled {
		return // canceled: control closed the connection because the node left or moved
	}
	if m.fail(time.Now(), m.node.Answers(), l.c.cfg.EjectBase) {
		l.c.metrics.ejections.Inc()
		m.failure = err.Error()
		l.log.Warn("requests fail on a node; the proxy ejects it for a while", "node", id, "failures", m.inARow, "until", m.ejectedUntil, "err", err)
	}
}

// addresses returns the address of every known node, by id. It merges the sources, Raft's configuration, the
// identified seeds and the hinted leader.
func (l *loop) addresses() map[string]string {
	all := map[string]string{}
	add := func(id, addr string) {
		if _, known := all[id]; !known && id != "" && addr != "" {
			all[id] = addr
		}
	}
	for _, set := range l.sets {
		for _, n := range set {
			add(n.ID, n.RPCAddr)
		}
	}
	for _, p := range l.peers.list {
		add(p.Id, p.RpcAddr)
		if m := l.members[p.Id]; m != nil {
			add(p.Id, m.node.Addr()) // a node that no longer serves announces no address
		}
	}
	for addr, s := range l.seeds {
		add(s.id, addr)
	}
	add(l.hinted.ID, l.hinted.RPCAddr)
	return all
}

// settle updates the connections, the watches and the table from the loop's state. It returns when it must
// run again even without a message, or zero for never.
func (l *loop) settle(now time.Time) (next time.Time) {
	l.settleSeeds()
	l.settleMembers(now)
	ms := l.sorted()
	l.choose(ms)
	if leader := l.lead.current(); leader != l.leader {
		l.leader = leader
		for _, m := range ms {
			m.restartLeaderless(now)
		}
	}
	sooner := func(t time.Time) {
		if t.After(now) && (next.IsZero() || t.Before(next)) {
			next = t
		}
	}
	for _, m := range ms {
		if m.chosen {
			l.ensureWatch(m.link, now)
		} else {
			m.saw(nil, now) // without a watch the view would go stale
			if m.stopWatch != nil {
				m.stopWatch()
			}
		}
		sooner(m.retryAt)
		sooner(m.ejectedUntil)
		if m.isBroken() {
			sooner(m.nextSwing())
		}
		if !m.leaderless.IsZero() {
			sooner(m.leaderless.Add(l.c.cfg.StallAfter))
		}
	}
	for _, s := range l.seeds {
		if s.link != nil {
			l.ensureWatch(s.link, now)
			sooner(s.retryAt)
		}
	}
	sooner(l.keepPace(ms, now))
	l.publish(ms, now)
	return next
}

// settleSeeds keeps a connection to every seed address whose node is unknown or silent. Another node may have
// replaced a silent one.
func (l *loop) settleSeeds() {
	want := map[string]bool{}
	for _, set := range l.sets {
		for _, n := range set {
			if n.ID == "" {
				want[n.RPCAddr] = true
			}
		}
	}
	for addr, s := range l.seeds {
		if !want[addr] {
			l.closeSeed(s)
			delete(l.seeds, addr)
		}
	}
	for addr := range want {
		s := l.seeds[addr]
		if s == nil {
			s = &seed{}
			l.seeds[addr] = s
		}
		m := l.members[s.id]
		if known := m != nil && m.live && m.alien == ""; known {
			l.closeSeed(s)
			continue
		}
		if s.link == nil {
			n, err := l.c.cfg.Pool.Dial(addr)
			if err != nil {
				l.log.Error("the proxy cannot use a discovered address", "addr", addr, "err", err)
				continue
			}
			s.link = l.open(n)
		}
	}
}

// settleMembers keeps one member and one Pool node for every known node.
func (l *loop) settleMembers(now time.Time) {
	all := l.addresses()
	for id, m := range l.members {
		if _, there := all[id]; !there {
			l.log.Info("node gone", "node", id, "addr", m.node.Addr())
			m.cancel()
			l.c.cfg.Pool.Remove(id)
			delete(l.members, id)
		}
	}
	for id, found := range all {
		m, addr := l.members[id], found
		if m != nil {
			addr = l.place(m, found, now)
		}
		if m != nil && m.node.Addr() == addr {
			m.found = found
			continue
		}
		n, err := l.c.cfg.Pool.Ensure(id, addr)
		if err != nil {
			l.log.Error("the proxy cannot use a node", "node", id, "addr", addr, "err", err)
			continue
		}
		if m == nil {
			l.log.Info("node found", "node", id, "addr", addr)
		} else {
			l.log.Info("node moved", "node", id, "addr", addr, "from", m.node.Addr())
			m.cancel()
		}
		next := &member{id: id, link: l.open(n), found: found, since: now}
		if m != nil {
			next.term = m.term
			if m.found == found {
				next.swings = m.swings + 1
			}
		}
		l.members[id] = next
	}
}

func (l *loop) sorted() []*member {
	ms := make([]*member, 0, len(l.members))
	for _, m := range l.members {
		ms = append(ms, m)
	}
	slices.SortFunc(ms, func(a, b *member) int { return strings.Compare(a.id, b.id) })
	return ms
}

// choose marks up to WatchLimit members to be watched: first the leader, then members with a live watch, then
// those with the fewest failed watches. It also marks up to WatchLimit further members until they have
// identified themselves. A connection alone does not make a node readable, since its address may lead to
// another cluster.
func (l *loop) choose(sorted []*member) {
	rank := func(m *member) int {
		switch {
		case m.id == l.lead.current():
			return 0
		case m.alien != "": // for as long as its connection lasts
			return 999
		case m.live:
			return 1
		case m.isBroken():
			return 1000
		}
		return 2 + min(m.barren, 100)
	}
	byRank := slices.Clone(sorted)
	slices.SortStableFunc(byRank, func(a, b *member) int { return rank(a) - rank(b) })
	strangers := 0
	for i, m := range byRank {
		m.chosen = i < l.c.cfg.WatchLimit
		if !m.chosen && !m.met && m.alien == "" && m.state == connectivity.Ready && strangers < l.c.cfg.WatchLimit {
			m.chosen = true
			strangers++
		}
	}
}

// ensureWatch opens k's watch if it has none and one may succeed.
func (l *loop) ensureWatch(k *link, now time.Time) {
	if k.stopWatch != nil || k.state != connectivity.Ready || now.Before(k.retryAt) {
		return
	}
	ctx, cancel := context.WithCancel(k.ctx)
	k.stopWatch = cancel
	l.workers.Go(func() { l.c.watch(ctx, k) })
}
