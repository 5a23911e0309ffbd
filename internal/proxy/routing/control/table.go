package control

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/logd-io/logd/internal/proxy/routing/route"
	"github.com/logd-io/logd/internal/proxy/routing/upstream"
)

// publish puts a new table in place if it differs from the last.
func (l *loop) publish(ms []*member, now time.Time) {
	spec := route.Spec{
		ClusterID: l.cluster, FormerID: l.former, Term: l.lead.term, Policy: l.c.cfg.Policy,
		Nodes: make(map[string]route.Upstream, len(ms)),
	}
	spec.TooOld = tooOld(ms)
	// An old node would ignore the fields that it does not know, such as a condition, and still append. A node that is not
	// ready may be unable to tell the cluster's format, so calls wait for one that can (X26).
	isUsable := l.isSupported && spec.TooOld == nil
	leader := l.lead.current()
	for _, m := range ms {
		spec.Nodes[m.id] = m.node
		if isUsable && m.id == leader && m.canTakeProduces() {
			spec.Leader = m.node
		}
	}
	var usable []route.Upstream
	if isUsable {
		usable = followers(ms, leader, spec.Leader != nil, l.c.cfg.MaxLag, l.c.cfg.StallAfter, now)
	}
	spec.Followers = l.withoutSlow(ms, leader, l.withoutDistantReplicas(usable, spec.Leader != nil))
	for _, f := range spec.Followers {
		if zone := l.c.cfg.Zone; zone != "" && l.members[f.ID()].zone == zone {
			spec.Local = append(spec.Local, f)
		}
	}
	// Each node has its own copy of the policy. One that may allow calls is enough.
	if !slices.ContainsFunc(ms, func(m *member) bool { return m.view.GetClusterId() != "" && m.view.Denial == "" }) {
		spec.Denial = l.denial
	}
	// OtherID fails every call, which a stray node must not cause while a node of the pinned cluster responds.
	if !slices.ContainsFunc(ms, func(m *member) bool { return m.identified }) {
		spec.OtherID = l.otherCluster(ms)
	}
	spec.Distrust = l.distrust(ms, &spec)
	if position := highestPosition(ms); position > 0 { // without views, the last known position stays
		l.c.cfg.Holder.SetPosition(position)
	}
	old := l.c.cfg.Holder.Load()
	if spec.Leader != nil || old.Leader != nil {
		l.lastLeaderAt = now
	}
	after := l.describe(ms, &spec, now)
	before := l.c.status.Swap(after)
	l.addEvents(before, after)

	if hasSameRoutes(&old.Spec, &spec) {
		// A new table ends the backoff of every waiting call, so one for each heartbeat would defeat the backoff.
		return
	}
	l.c.cfg.Holder.Publish(route.New(spec))
	l.c.metrics.tables.Inc()
	if old.Leader != spec.Leader {
		l.c.metrics.leaderChanges.Inc()
		if spec.Leader != nil {
			l.log.Info("produces go to the leader", "leader", leader, "addr", spec.Leader.Addr(), "term", spec.Term)
		} else {
			l.log.Warn("no leader can be reached; produces are held", "leader", leader, "term", spec.Term)
		}
	}
	if spec.TooOld != nil && old.TooOld == nil {
		l.log.Error("the proxy refuses every call until the nodes are upgraded", "err", spec.TooOld)
	}
	if spec.Distrust != "" && old.Distrust == "" {
		l.log.Error("calls that need the leader fail until a certificate is replaced", "err", spec.Distrust)
	}
	switch {
	case spec.Denial == old.Denial:
	case spec.Denial == "":
		l.log.Info("the nodes no longer deny every call")
	case l.c.cfg.Enrols:
		l.log.Info("the gateway only enrols sidecars, since the nodes would deny every call of its own clients", "why", spec.Denial)
	default:
		l.log.Error("the nodes would deny every call; the proxy is not ready until their policy changes", "err", spec.Denial)
	}
	var ids []string
	for _, f := range spec.Followers {
		ids = append(ids, f.ID())
	}
	if list := strings.Join(ids, " "); list != l.loggedFollowers {
		l.loggedFollowers = list
		l.log.Info("reads go to the followers", "nodes", list, "term", spec.Term)
	}
}

// withoutDistantReplicas leaves out the read replicas of other zones, unless no other node can serve reads. Voters are
// near each other, since writes wait for them. A replica may be on another continent.
func (l *loop) withoutDistantReplicas(usable []route.Upstream, hasLeader bool) []route.Upstream {
	near := slices.DeleteFunc(slices.Clone(usable), func(f route.Upstream) bool { return l.isDistantReplica(l.members[f.ID()]) })
	if len(near) == 0 && !hasLeader {
		return usable
	}
	return near
}

// isDistantReplica reports whether m is a read replica that is known to be in another zone than the proxy.
func (l *loop) isDistantReplica(m *member) bool {
	areZonesKnown := l.c.cfg.Zone != "" && m.zone != ""
	return areZonesKnown && m.zone != l.c.cfg.Zone && upstream.IsReadReplica(m.id)
}

// tooOld returns the error of a member that is too old, unless another one is ready to serve.
func tooOld(ms []*member) (err error) {
	for _, m := range ms {
		if m.view.GetReady() && m.tooOld() == nil {
			return nil
		}
		err = cmp.Or(err, m.tooOld())
	}
	return err
}

// hasSameRoutes reports whether two tables would route alike.
func hasSameRoutes(a, b *route.Spec) bool {
	sameCluster := a.ClusterID == b.ClusterID && a.OtherID == b.OtherID
	sameRefusals := errors.Is(a.TooOld, b.TooOld) && a.Denial == b.Denial && a.Distrust == b.Distrust
	if !sameCluster || !sameRefusals {
		return false
	}
	sameLeader := a.Term == b.Term && a.Leader == b.Leader
	sameReaders := slices.Equal(a.Local, b.Local) && slices.Equal(a.Followers, b.Followers)
	return sameLeader && sameReaders && maps.Equal(a.Nodes, b.Nodes)
}
