package control

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/logd-io/logd/internal/proxy/routing/route"
)

// publish puts a new table in place if it differs from the last.
func (l *loop) publish(ms []*member, now time.Time) {
	spec := route.Spec{
		ClusterID: l.cluster, Term: l.lead.term, Policy: l.c.cfg.Policy,
		Nodes: make(map[string]route.Upstream, len(ms)),
	}
	// A leader of an older release in format 1 would switch the format permanently at the first batch. Only a node that
	// has caught up knows that the cluster lacks topics, so the table has no leader until the views show either case.
	hasReadyNode := slices.ContainsFunc(ms, func(m *member) bool { return m.view.GetReady() })
	spec.NeedsUpgrade = !l.hasTopics && hasReadyNode
	spec.LacksKafka = l.format < kafkaFormat && hasReadyNode
	spec.LacksFetchByID = l.format < fetchByIDFormat && hasReadyNode
	spec.HasWholeConditions = l.format >= wholeConditionsFormat
	isFormatKnown := l.hasTopics || spec.NeedsUpgrade
	leader := l.lead.current()
	for _, m := range ms {
		spec.Nodes[m.id] = m.node
		spec.Topics = spec.Topics || m.view.GetTopics()
		if m.id == leader && m.canTakeProduces() && isFormatKnown {
			spec.Leader = m.node
		}
	}
	usable := followers(ms, leader, spec.Leader != nil, l.c.cfg.MaxLag, l.c.cfg.StallAfter, now)
	spec.Followers = l.withoutSlow(ms, leader, usable)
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
	if spec.NeedsUpgrade && !old.NeedsUpgrade {
		l.log.Error("the cluster's data is in format 1, so the proxy refuses produces; upgrade all nodes, and run logd operator upgrade")
	}
	switch spec.Denial {
	case old.Denial:
	case "":
		l.log.Info("the nodes no longer deny every call")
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

// hasSameRoutes reports whether two tables would route alike.
func hasSameRoutes(a, b *route.Spec) bool {
	sameCluster := a.ClusterID == b.ClusterID && a.OtherID == b.OtherID && a.HasWholeConditions == b.HasWholeConditions
	sameOffer := a.Topics == b.Topics && a.NeedsUpgrade == b.NeedsUpgrade && a.Denial == b.Denial
	sameKafka := a.LacksKafka == b.LacksKafka && a.LacksFetchByID == b.LacksFetchByID
	if !sameCluster || !sameOffer || !sameKafka {
		return false
	}
	sameLeader := a.Term == b.Term && a.Leader == b.Leader
	sameReaders := slices.Equal(a.Local, b.Local) && slices.Equal(a.Followers, b.Followers)
	return sameLeader && sameReaders && maps.Equal(a.Nodes, b.Nodes)
}
