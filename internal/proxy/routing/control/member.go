package control

import (
	"cmp"
	"context"
	"slices"
	"time"

	"google.golang.org/grpc/connectivity"

	"github.com/logd-io/logd/internal/proxy/routing/route"
	"github.com/logd-io/logd/internal/proxy/routing/slow"
	"github.com/logd-io/logd/internal/proxy/routing/upstream"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/protocol"
	"github.com/logd-io/logd/internal/wire/record"
)

// link is a connection with the goroutines that report on it. Only the control goroutine touches its fields,
// except for node, which never changes.
type link struct {
	node   *upstream.Node
	ctx    context.Context //nolint:containedctx // ends when the loop releases the link
	cancel context.CancelFunc

	state        connectivity.State // as last reported
	distrust     string             // the result of node.Distrust, as last reported
	stopWatch    context.CancelFunc // not nil: a watch is open or opening
	live         bool               // that watch has delivered a view
	emptyWatches int                // watches in a row that ended without a view
	retryAt      time.Time          // no new watch starts before this time

	// identified is true once the node has identified itself as the expected node on the current connection.
	identified bool
	// otherCluster is the node's cluster if it is known to differ from ours, and empty otherwise.
	otherCluster string
	// otherName is the name of the node of otherCluster.
	otherName string
	// isSuccessor says that otherCluster continues ours, so that the proxy may serve it after a restart.
	isSuccessor bool
}

// isBroken reports whether a call on the link would fail at once.
func (k *link) isBroken() bool {
	return k.state == connectivity.TransientFailure || k.state == connectivity.Shutdown
}

// seed is an address that a source gave without a node id.
type seed struct {
	*link           // nil while its node is known and live
	id       string // the id of the node that last responded at this address
	mismatch string // why the node that responds there is ignored; empty: it is not
}

// member is a storage node with an id.
type member struct {
	*link
	id string
	// discoveredAddr is the address that discovery gave when the connection was made, and dialedAt holds that time. The
	// connection may use the node's other address (see loop.chooseAddress). addressSwitches counts the consecutive
	// switches between the two addresses.
	discoveredAddr  string
	dialedAt        time.Time
	addressSwitches int
	// view is the node's newest view. It is nil if the node has sent none since it was last unreachable.
	view   *nodev1.ClusterView
	viewAt time.Time // when it arrived
	// leaderlessSince is when its views began to name no leader. It is zero while they name one, and while there
	// is no view.
	leaderlessSince time.Time
	term            uint64 // the highest term that it has reported
	zone            string // from its last view; it outlasts the view, since not all nodes stay watched
	// mismatch is why the node's views are ignored: it has another cluster or another id.
	mismatch string
	// shouldWatch is true if the node should be watched. For an unwatched node, control knows only the connection's
	// state and whether the node has identified itself (link.identified).
	shouldWatch bool
	// failure is the error that caused its last ejection.
	failure string

	trust

	// slow says why the table lacks it although it responds. It is empty unless the follower is avoided.
	slow slow.Verdict
}

// position returns the position in m's view, or 0 without a view.
func (m *member) position() record.Position { return record.Position(m.view.GetVisible()) }

// lag returns by how many records m is behind newest.
func (m *member) lag(newest record.Position) uint64 {
	if m.view == nil || m.position() >= newest {
		return 0
	}
	return uint64(newest - m.position())
}

// tooOld returns an error if m's view shows a protocol or a format that the proxy does not work with. A cluster in an older format
// may elect a leader of an older release at any time, and that leader would run a scheduled job at once.
func (m *member) tooOld() error {
	if !m.view.GetReady() { // it may be replaying entries of an earlier format
		return nil
	}
	return cmp.Or(protocol.CheckView(m.view), protocol.Check("node "+m.view.GetNodeId(), m.view.GetFormat()))
}

// canServeReads reports whether m, by its own description, responds to reads. It may still be behind.
func (m *member) canServeReads() bool {
	if m.mismatch != "" || m.isBroken() || m.tooOld() != nil {
		return false
	}
	if !m.shouldWatch && m.view == nil {
		// A connection alone is not enough, since the address may lead to another cluster (X3).
		return m.identified && m.state == connectivity.Ready
	}
	return m.view != nil && m.view.Ready && !m.view.Draining
}

// setView records the newest view of m. A nil v discards the view.
func (m *member) setView(v *nodev1.ClusterView, now time.Time) {
	m.view = v
	m.viewAt = now
	switch {
	case v == nil || v.LeaderId != "":
		m.leaderlessSince = time.Time{}
	case m.leaderlessSince.IsZero():
		m.leaderlessSince = now
	}
}

// restartLeaderless restarts the time for which m has known no leader. The loop calls it when the leader changes or is
// lost.
func (m *member) restartLeaderless(now time.Time) {
	if !m.leaderlessSince.IsZero() {
		m.leaderlessSince = now
	}
}

// isTrusted reports whether m is not ejected and, if it should be watched, has a live watch.
func (m *member) isTrusted(now time.Time) bool {
	return (m.live || !m.shouldWatch) && !m.isEjected(now)
}

// isCutOff reports whether m has known no leader for at least the given duration. The delay excludes a node that has
// just voted.
func (m *member) isCutOff(now time.Time, after time.Duration) bool {
	return !m.leaderlessSince.IsZero() && now.Sub(m.leaderlessSince) >= after
}

// canTakeProduces reports whether m, the reported leader, can be sent produces.
func (m *member) canTakeProduces() bool {
	if m.mismatch != "" || m.isBroken() || m.tooOld() != nil {
		return false
	}
	if !m.live || m.view == nil {
		return true // a stalled watch does not show that the data path fails
	}
	return !m.view.Draining && m.view.ClusterId != ""
}

// highestPosition returns the highest position in any member's view.
func highestPosition(members []*member) (highest record.Position) {
	for _, m := range members {
		highest = max(highest, m.position())
	}
	return highest
}

// followers returns the members to read from, excluding the leader. A maxLag of 0 means no limit. While there is a
// leader, a member that has known none for the given duration is distrusted, since its log does not grow. If no member
// qualifies, followers returns the best distrusted one. Failing that, it returns the one that lags least, but only if
// there is no leader to read from.
func followers(members []*member, leader string, haveLeader bool, maxLag uint64, cutOffAfter time.Duration, now time.Time) []route.Upstream {
	top := highestPosition(members)
	var good []route.Upstream
	var distrusted, lagging []*member
	for _, m := range members {
		switch {
		case m.id == leader || !m.canServeReads():
		case maxLag > 0 && m.lag(top) > maxLag:
			lagging = append(lagging, m)
		case !m.isTrusted(now) || haveLeader && m.isCutOff(now, cutOffAfter):
			distrusted = append(distrusted, m)
		default:
			good = append(good, m.node)
		}
	}
	switch {
	case len(good) > 0:
	case len(distrusted) > 0:
		// Distrust never removes the last follower, or failing requests could move all reads to the leader (X4).
		good = append(good, slices.MinFunc(distrusted, func(a, b *member) int {
			return cmp.Or(a.ejectedUntil.Compare(b.ejectedUntil), cmp.Compare(a.lag(top), b.lag(top)))
		}).node)
	case len(lagging) > 0 && !haveLeader:
		good = append(good, slices.MinFunc(lagging, func(a, b *member) int {
			return cmp.Compare(a.lag(top), b.lag(top))
		}).node)
	}
	return good
}
