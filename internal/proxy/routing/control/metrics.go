package control

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/logd-io/logd/internal/proxy/routing/slow"
)

// metrics counts what control does. The node gauges are read from the Status at each scrape, so a removed
// node leaves no gauge behind.
type metrics struct {
	tables        prometheus.Counter
	leaderChanges prometheus.Counter
	ejections     prometheus.Counter
	avoidances    prometheus.Counter
	watchEnds     *prometheus.CounterVec // by reason
	hintsDropped  prometheus.Counter
	mismatches    prometheus.Counter
}

func newMetrics() *metrics {
	counter := func(name, help string) prometheus.Counter {
		return prometheus.NewCounter(prometheus.CounterOpts{Namespace: "logproxy", Name: name, Help: help})
	}
	return &metrics{
		tables:        counter("route_tables_total", "Routing tables published."),
		leaderChanges: counter("leader_changes_total", "Times the proxy found, changed or lost its leader."),
		ejections:     counter("upstream_ejections_total", "Times the proxy suspended a node because requests failed on it."),
		avoidances:    counter("upstream_avoidances_total", "Times the proxy began to avoid a follower that was much slower than another."),
		watchEnds: prometheus.NewCounterVec(prometheus.CounterOpts{
			Namespace: "logproxy", Name: "watch_failures_total", Help: "Cluster watches that ended, by reason.",
		}, []string{"reason"}),
		hintsDropped: counter("hints_dropped_total", "Reports of failed or redirected requests that routing was too busy to take."),
		mismatches:   counter("alien_views_total", "Times a node reported an unexpected cluster or node id."),
	}
}

func (m *metrics) collectors() []prometheus.Collector {
	return []prometheus.Collector{m.tables, m.leaderChanges, m.ejections, m.avoidances, m.watchEnds, m.hintsDropped, m.mismatches}
}

// nodeGauges are the metrics of each node as of the newest Status. The label's
// values are the ids of the cluster's nodes.
type nodeGauges struct {
	c                               *Control
	inFlight, healthy, leading, lag *prometheus.Desc
	avoided                         *prometheus.Desc
}

func newNodeGauges(c *Control) *nodeGauges {
	desc := func(name, help string) *prometheus.Desc {
		return prometheus.NewDesc("logproxy_upstream_"+name, help, []string{"upstream"}, nil)
	}
	return &nodeGauges{
		c:        c,
		inFlight: desc("in_flight", "Calls open to the node."),
		healthy:  desc("healthy", "1 while the proxy sends requests to the node."),
		leading:  desc("is_leader", "1 while the proxy sends produces to the node."),
		lag:      desc("lag_records", "Records by which the node trails the newest known position."),
		avoided:  prometheus.NewDesc("logproxy_upstream_avoided", "1 while the proxy avoids the follower as slow, by what shows it: probes, reads or lag.", []string{"upstream", "reason"}, nil),
	}
}

// Describe implements prometheus.Collector.
func (g *nodeGauges) Describe(ch chan<- *prometheus.Desc) {
	ch <- g.inFlight
	ch <- g.healthy
	ch <- g.leading
	ch <- g.lag
	ch <- g.avoided
}

// Collect implements prometheus.Collector.
func (g *nodeGauges) Collect(ch chan<- prometheus.Metric) {
	gauge := func(d *prometheus.Desc, v float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, labels...)
	}
	for _, n := range g.c.Status().Nodes {
		gauge(g.inFlight, float64(n.InFlight()), n.ID)
		gauge(g.healthy, boolToFloat(n.Leader || n.Readable), n.ID)
		gauge(g.leading, boolToFloat(n.Leader), n.ID)
		gauge(g.lag, float64(n.Lag), n.ID)
		for _, reason := range slow.Reasons() {
			gauge(g.avoided, boolToFloat(n.SlowReason == string(reason)), n.ID, string(reason))
		}
	}
}

func boolToFloat(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
