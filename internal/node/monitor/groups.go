package monitor

import (
	"cmp"
	"slices"
	"strings"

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

type groupTopic struct{ group, topic string }

type groupLag struct {
	groupTopic
	records, held uint64
}

// groupSurvey is the part of a survey about Kafka's groups.
type groupSurvey struct {
	named      []machine.Group
	lags       []groupLag
	unnamedLag uint64
}

// surveyGroups sums the lags that the survey has counted, so it reads nothing from disk.
func (s *Surveyor) surveyGroups(all []*surveyedConsumer) (v groupSurvey) {
	isGroup := map[string]bool{}
	for g := range s.Catalog.Consumers.GroupsFrom("") {
		isGroup[g.Name] = g.HasRow
		if g.MemberCount > 0 {
			v.named = append(v.named, g.Group)
		}
	}
	// A group that keeps rebalancing stays among those that have changed last, and one that is stuck precedes them.
	slices.SortFunc(v.named, func(a, b machine.Group) int {
		return cmp.Or(cmp.Compare(rebalancing(b), rebalancing(a)), cmp.Compare(b.Version, a.Version))
	})
	v.named = v.named[:min(len(v.named), maxNamedGroups)]

	for _, c := range all {
		if catalog.IsCommit(c.Consumer) {
			isGroup[c.Name] = true
		}
	}
	v.lags, v.unnamedLag = sumLags(all, isGroup)
	return v
}

// sumLags returns the highest lags of a group in a topic, and the sum of the others.
func sumLags(all []*surveyedConsumer, isGroup map[string]bool) (_ []groupLag, rest uint64) {
	sums := map[groupTopic]groupLag{}
	for _, c := range all {
		if !c.Queue && isGroup[c.Name] {
			key := groupTopic{c.Name, record.BaseTopic(c.Topic)}
			sums[key] = groupLag{key, sums[key].records + c.Records, sums[key].held + c.Held}
		}
	}
	highest := newRanking(maxGroupLags, func(a, b groupLag) int {
		return cmp.Or(cmp.Compare(b.records+b.held, a.records+a.held), strings.Compare(a.group, b.group), strings.Compare(a.topic, b.topic))
	})
	for _, lag := range sums {
		highest.add(lag)
		rest += lag.records
	}
	for _, lag := range highest.best {
		rest -= lag.records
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
	m.lag = m.add("logd_kafka_group_lag_records", "Readable records that the group has not committed, in all partitions of the topic in which it has committed.", "group", "topic")
	m.held = m.add("logd_kafka_group_held_records", "Further records of those partitions, which are open or wait behind an open one.", "group", "topic")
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
		gauge(ch, m.lag, float64(lag.records), lag.group, lag.topic)
		gauge(ch, m.held, float64(lag.held), lag.group, lag.topic)
	}
	for _, g := range v.named {
		gauge(ch, m.members, float64(g.MemberCount), g.Name)
		gauge(ch, m.generation, float64(g.Generation), g.Name)
		gauge(ch, m.rebalancing, rebalancing(g), g.Name)
	}
}
