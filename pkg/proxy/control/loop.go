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

	"github.com/logd-io/logd/internal/observe/events"
	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
	"github.com/logd-io/logd/pkg/discovery"
	"github.com/logd-io/logd/pkg/proxy/upstream"
)

// loop is the state of Run's goroutine. No other goroutine touches it.
type loop struct {
	c       *Control
	ctx     context.Context //nolint:containedctx // the context of Run, which outlives the loop
	workers *sync.WaitGroup // the goroutines of all links
	log     hclog.Logger

	sets    [][]discovery.Node // newest of each source
	seeds   map[string]*seed   // by address
	members map[string]*member // by id

	cluster    string // the pinned uuid; only correctPin replaces it
	isPinFinal bool   // the pinned uuid is configured, or a view has confirmed it
	hasTopics  bool   // a view has shown a format with topics; a node that replays its log does not undo that
	denial     string // from the newest view of the cluster
	lead       leadership
	peers      peers
	hinted     discovery.Node // the leader of lead.term, if a NotLeader response gave its address

	lastLeaderAt time.Time // when a table last had a leader, or Run began
	leader       string    // lead.current() when reconcile ran last

	usage usage

	loggedFollowers string // the newest table's followers as text, for the log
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
		sets:         make([][]discovery.Node, len(c.cfg.Sources)),
		seeds:        map[string]*seed{},
		members:      map[string]*member{},
		cluster:      c.cfg.ClusterID,
		isPinFinal:   c.cfg.ClusterID != "",
		lastLeaderAt: time.Now(),
	}
}

// close closes the connections that the Pool does not own.
func (l *loop) close() {
	for _, s := range l.seeds {
		l.closeSeed(s)
	}
}

// openLink returns a link to n, and starts the goroutine that reports its connection state.
func (l *loop) openLink(n *upstream.Node) *link {
	k := &link{node: n, state: connectivity.Idle}
	k.ctx, k.cancel = context.WithCancel(l.ctx)
	l.workers.Go(func() { l.c.followState(k) })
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

// onStateChange records the state of k's connection.
func (l *loop) onStateChange(k *link, s connectivity.State) {
	k.state = s
	if s == connectivity.Ready {
		k.retryAt = time.Time{} // a new connection, so the last watch's backoff does not apply
	} else {
		// The next connection to this address may reach another node (X3).
		k.identified = false
	}
	if k.isBroken() {
		// The node may come back empty, behind, or in another cluster.
		k.otherCluster = ""
		if m, _ := l.owner(k); m != nil {
			m.setView(nil, time.Time{})
			m.mismatch = ""
		}
	}
}

// onWatchEnd records that k's watch has ended. err is nil if the loop stopped it.
func (l *loop) onWatchEnd(k *link, err error) {
	k.stopWatch()
	k.stopWatch = nil
	wasLive := k.live
	k.live = false
	// The loop has ended the watch itself, so a backoff would delay a healthy node.
	if err == nil || k.ctx.Err() != nil {
		return
	}
	if wasLive {
		k.emptyWatches = 0
	} else {
		k.emptyWatches++
	}
	k.retryAt = time.Now().Add(watchRetryDelay(k.emptyWatches))
	reason := reasonOf(err)
	l.c.metrics.watchEnds.WithLabelValues(reason).Inc()
	l.log.Debug("watch ended", "node", k.node.ID(), "addr", k.node.Addr(), "reason", reason, "err", err)
}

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
		l.hasTopics = false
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

// isForeign reports whether v names a cluster other than the pinned one.
func (l *loop) isForeign(v *nodev1.ClusterView) bool {
	return v.ClusterId != "" && l.cluster != "" && v.ClusterId != l.cluster
}

// identityMismatch returns why view v, expected from node id, must be ignored. It returns "" if v is valid.
func (l *loop) identityMismatch(id string, v *nodev1.ClusterView) string {
	switch {
	case l.isForeign(v):
		return "it belongs to cluster " + v.ClusterId + ", not " + l.cluster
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
	l.hasTopics = l.hasTopics || v.Topics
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

// onFailure records that a request failed on a node. The leader is never ejected, since no other node can replace it.
func (l *loop) onFailure(id string, err error) {
	m := l.members[id]
	if m == nil || id == l.lead.current() || status.Code(err) == codes.Canceled {
		return // canceled: control closed the connection because the node left or moved
	}
	if m.fail(time.Now(), m.node.Answers(), l.c.cfg.EjectBase) {
		l.c.metrics.ejections.Inc()
		m.failure = err.Error()
		l.log.Warn("requests fail on a node; the proxy ejects it for a while", "node", id, "failures", m.consecutiveFailures, "until", m.ejectedUntil, "err", err)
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

// reconcile updates the connections, the watches and the table from the loop's state. It returns when it must
// run again even without a message, or zero for never.
func (l *loop) reconcile(now time.Time) (next time.Time) {
	l.reconcileSeeds()
	l.reconcileMembers(now)
	ms := l.sortedMembers()
	l.chooseWatched(ms)
	if leader := l.lead.current(); leader != l.leader {
		l.leader = leader
		for _, m := range ms {
			// After a long election, every follower would otherwise count as cut off as soon as a leader is known.
			m.restartLeaderless(now)
		}
	}
	wakeAt := func(t time.Time) {
		if t.After(now) && (next.IsZero() || t.Before(next)) {
			next = t
		}
	}
	for _, m := range ms {
		if m.shouldWatch {
			l.ensureWatch(m.link, now)
		} else {
			m.setView(nil, now) // without a watch the view would go stale
			if m.stopWatch != nil {
				m.stopWatch()
			}
		}
		wakeAt(m.retryAt)
		wakeAt(m.ejectedUntil)
		if m.isBroken() {
			wakeAt(m.nextSwitchAt())
		}
		if !m.leaderlessSince.IsZero() {
			wakeAt(m.leaderlessSince.Add(l.c.cfg.StallAfter))
		}
	}
	for _, s := range l.seeds {
		if s.link != nil {
			l.ensureWatch(s.link, now)
			wakeAt(s.retryAt)
		}
	}
	wakeAt(l.updatePace(ms, now))
	l.publish(ms, now)
	return next
}

// reconcileSeeds keeps a connection to every seed address whose node is unknown or silent. Another node may have
// replaced a silent one.
func (l *loop) reconcileSeeds() {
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
		if known := m != nil && m.live && m.mismatch == ""; known {
			l.closeSeed(s)
			continue
		}
		if s.link == nil {
			n, err := l.c.cfg.Pool.Dial(addr)
			if err != nil {
				l.log.Error("the proxy cannot use a discovered address", "addr", addr, "err", err)
				continue
			}
			s.link = l.openLink(n)
		}
	}
}

// reconcileMembers keeps one member and one Pool node for every known node.
func (l *loop) reconcileMembers(now time.Time) {
	all := l.addresses()
	for id, m := range l.members {
		if _, ok := all[id]; !ok {
			l.log.Info("node gone", "node", id, "addr", m.node.Addr())
			m.cancel()
			l.c.cfg.Pool.Remove(id)
			delete(l.members, id)
		}
	}
	for id, discovered := range all {
		m, addr := l.members[id], discovered
		if m != nil {
			addr = l.chooseAddress(m, discovered, now)
		}
		if m != nil && m.node.Addr() == addr {
			m.discoveredAddr = discovered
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
		next := &member{id: id, link: l.openLink(n), discoveredAddr: discovered, dialedAt: now}
		if m != nil {
			// A restored node often has a new address, and detectRewind needs its earlier term.
			next.term = m.term
			if m.discoveredAddr == discovered {
				next.addressSwitches = m.addressSwitches + 1
			}
		}
		l.members[id] = next
	}
}

func (l *loop) sortedMembers() []*member {
	ms := make([]*member, 0, len(l.members))
	for _, m := range l.members {
		ms = append(ms, m)
	}
	slices.SortFunc(ms, func(a, b *member) int { return strings.Compare(a.id, b.id) })
	return ms
}

// chooseWatched marks up to WatchLimit members to be watched: first the leader, then members with a live watch, then
// those with the fewest failed watches. It also marks up to WatchLimit further members until they have
// identified themselves. A connection alone does not make a node readable, since its address may lead to
// another cluster.
func (l *loop) chooseWatched(sorted []*member) {
	rank := func(m *member) int {
		switch {
		case m.id == l.lead.current():
			return 0
		case m.mismatch != "": // for as long as its connection lasts
			return 999
		case m.live:
			return 1
		case m.isBroken():
			return 1000
		}
		return 2 + min(m.emptyWatches, 100)
	}
	byRank := slices.Clone(sorted)
	slices.SortStableFunc(byRank, func(a, b *member) int { return rank(a) - rank(b) })
	unidentified := 0
	for i, m := range byRank {
		m.shouldWatch = i < l.c.cfg.WatchLimit
		needsIdentity := !m.identified && m.mismatch == "" && m.state == connectivity.Ready
		if !m.shouldWatch && needsIdentity && unidentified < l.c.cfg.WatchLimit {
			m.shouldWatch = true
			unidentified++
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
