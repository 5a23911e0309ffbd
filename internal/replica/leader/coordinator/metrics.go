package coordinator

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/logd-io/logd/internal/replica/state/entry"
)

type metrics struct {
	groups, rebalancing, members prometheus.Gauge
	rebalances, expired          prometheus.Counter
}

func newMetrics(reg prometheus.Registerer) metrics {
	gauge := func(name, help string) prometheus.Gauge {
		return prometheus.NewGauge(prometheus.GaugeOpts{Namespace: "logd", Subsystem: "kafka", Name: name, Help: help})
	}
	counter := func(name, help string) prometheus.Counter {
		return prometheus.NewCounter(prometheus.CounterOpts{Namespace: "logd", Subsystem: "kafka", Name: name, Help: help})
	}
	m := metrics{
		groups:      gauge("groups", "Kafka groups that have members. Only the leader counts them."),
		rebalancing: gauge("groups_rebalancing", "Kafka groups that wait for joins or assignments. Only the leader counts them."),
		members:     gauge("members", "Members of Kafka groups. Only the leader counts them."),
		rebalances:  counter("rebalances_total", "Rebalances that Kafka groups have begun."),
		expired:     counter("members_expired_total", "Members removed from Kafka groups after a session timeout or a rebalance timeout."),
	}
	if reg != nil {
		reg.MustRegister(m.groups, m.rebalancing, m.members, m.rebalances, m.expired)
	}
	return m
}

func (m metrics) resetGauges() {
	m.groups.Set(0)
	m.rebalancing.Set(0)
	m.members.Set(0)
}

// figures is what one group adds to the sums over all groups.
type figures struct{ groups, rebalancing, members, invited int }

func (r *runner) report() {
	g := r.group
	now := figures{groups: min(len(g.members.rows), 1), members: len(g.members.rows), invited: len(g.invited.rows)}
	if g.State != entry.GroupStable {
		now.rebalancing = now.groups
	}
	r.metrics.groups.Add(float64(now.groups - r.reported.groups))
	r.metrics.rebalancing.Add(float64(now.rebalancing - r.reported.rebalancing))
	r.metrics.members.Add(float64(now.members - r.reported.members))
	r.invited.Add(int64(now.invited - r.reported.invited))
	r.reported = now
}
