package monitor

import (
	"cmp"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
)

// Clients choose their groups' names, so these limits bound the series.
const (
	maxNamedGroups = 200
	maxGroupLags   = 1000
)

// groupSurvey is the part of a survey about Kafka's groups.
type groupSurvey struct {
	named      []machine.Group
	lags       []*wholeConsumer
	unnamedLag uint64
}

// surveyGroups takes the lags of the groups from all consumers, and adds those of the groups that have never committed in a topic.
// The latter have no cursor, and stay out of the consumers' series and alerts: some applications never commit.
func (s *Surveyor) surveyGroups(all map[record.Consumer]*wholeConsumer, now time.Time) (v groupSurvey) {
	var lags []*wholeConsumer
	isGroup := map[string]bool{}
	for g := range s.Catalog.Consumers.GroupsFrom("") {
		isGroup[g.Name] = g.HasRow
		if g.MemberCount == 0 {
			continue
		}
		v.named = append(v.named, g.Group)
		for _, topic := range s.Catalog.Consumers.AssignedTopics(&g) {
			if name := (record.Consumer{Topic: topic, Name: g.Name}); all[name] == nil {
				w := &wholeConsumer{Consumer: name}
				s.addUncommitted(w, now)
				lags = append(lags, w)
			}
		}
	}
	// A group that keeps rebalancing stays among those that have changed last, and one that is stuck precedes them.
	slices.SortFunc(v.named, func(a, b machine.Group) int {
		return cmp.Or(cmp.Compare(rebalancing(b), rebalancing(a)), cmp.Compare(b.Version, a.Version))
	})
	v.named = firstOf(v.named, maxNamedGroups)

	for _, w := range all {
		if slices.ContainsFunc(w.partitions, func(c *surveyedConsumer) bool { return catalog.IsCommit(c.Consumer) }) {
			isGroup[w.Name] = true
		}
	}
	for _, w := range all {
		if !w.Queue && isGroup[w.Name] {
			lags = append(lags, w)
		}
	}
	v.lags, v.unnamedLag = highestLags(lags)
	return v
}

// highestLags returns the highest lags of a group in a topic, and the sum of the others.
func highestLags(lags []*wholeConsumer) (_ []*wholeConsumer, rest uint64) {
	highest := newRanking(maxGroupLags, func(a, b *wholeConsumer) int {
		return thenByName(cmp.Compare(b.Records+b.Held, a.Records+a.Held), a, b)
	})
	for _, lag := range lags {
		highest.add(lag)
		rest += lag.Records
	}
	for _, lag := range highest.best {
		rest -= lag.Records
	}
	return highest.best, rest
}

// rebalancing returns 1 or 0 for a group with members.
func rebalancing(g machine.Group) float64 {
	if g.State == entry.GroupStable {
		return 0
	}
	return 1
}

// groupMetrics shows replicated state, so every node has the same series, and a failover interrupts no alert.
type groupMetrics struct {
	descs
	surveyor *Surveyor

	lag, held, unnamedLag, members, generation, rebalancing *prometheus.Desc
}

// GroupMetrics returns the metrics that name Kafka's groups.
func GroupMetrics(s *Surveyor) prometheus.Collector {
	m := &groupMetrics{surveyor: s}
	m.lag = m.add("logd_kafka_group_lag_records", "Readable records that the group has not committed, in all partitions of the topic. One without a commit counts from its lowest offset.", "group", "topic")
	m.held = m.add("logd_kafka_group_held_records", "Further records of the topic, which are open or wait behind an open one.", "group", "topic")
	m.unnamedLag = m.add("logd_kafka_unnamed_lag_records", "Uncommitted records of the groups and topics that have no series of their own.")
	m.members = m.add("logd_kafka_group_members", "Members of the group.", "group")
	m.generation = m.add("logd_kafka_group_generation", "Generation or epoch of the group. Each rebalance raises it.", "group")
	m.rebalancing = m.add("logd_kafka_group_rebalancing", "1 while the group waits for joins, assignments or revocations.", "group")
	return m
}

// Collect implements prometheus.Collector.
func (m *groupMetrics) Collect(ch chan<- prometheus.Metric) {
	if !m.surveyor.View().Ready {
		return // while the node replays its log, old rebalances would seem new
	}
	latest, _ := m.surveyor.latest()
	if latest == nil {
		return
	}
	v := latest.groups
	gauge(ch, m.unnamedLag, float64(v.unnamedLag))
	for _, lag := range v.lags {
		gauge(ch, m.lag, float64(lag.Records), lag.Name, lag.Topic)
		gauge(ch, m.held, float64(lag.Held), lag.Name, lag.Topic)
	}
	for _, g := range v.named {
		gauge(ch, m.members, float64(g.MemberCount), g.Name)
		gauge(ch, m.generation, float64(g.Generation), g.Name)
		gauge(ch, m.rebalancing, rebalancing(g), g.Name)
	}
}
