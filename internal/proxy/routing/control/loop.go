package control

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/proxy/routing/upstream"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/pkg/discovery"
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

	cluster     string // the pinned uuid; only correctPin replaces it
	isPinFinal  bool   // the pinned uuid is configured, or a view has confirmed it
	former      string // Config.FormerID
	isSupported bool   // a view has shown a protocol that the proxy works with; a node that replays its log does not undo that
	denial      string // from the newest view of the cluster
	lead        leadership
	peers       peers
	hinted      discovery.Node // the leader of lead.term, if a NotLeader response gave its address

	lastLeaderAt time.Time // when a table last had a leader, or Run began
	leader       string    // lead.current() when reconcile ran last

	lastKnownLeader string // the leader, or during an election the one before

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
		former:       c.cfg.FormerID,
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

// openLink returns a link to n, and starts the goroutines that report the state of its connection.
func (l *loop) openLink(n *upstream.Node) *link {
	k := &link{node: n, state: connectivity.Idle}
	k.ctx, k.cancel = context.WithCancel(l.ctx)
	l.workers.Go(func() { l.c.followState(k) })
	l.workers.Go(func() { l.c.followDistrust(k) })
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
	if wasLive && errors.Is(err, errStalled) {
		l.log.Warn("a node has stopped sending its view; reads go to other followers until it continues", "node", k.node.ID(), "addr", k.node.Addr())
	}
	reason := reasonOf(err)
	l.c.metrics.watchEnds.WithLabelValues(reason).Inc()
	l.log.Debug("watch ended", "node", k.node.ID(), "addr", k.node.Addr(), "reason", reason, "err", err)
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
