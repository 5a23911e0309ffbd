package retention

import "github.com/prometheus/client_golang/prometheus"

type metrics struct {
	paused         prometheus.Gauge
	moves, refused prometheus.Counter
	// These have a series for each topic with keep_unfinished, while this node leads.
	ratio, full *prometheus.GaugeVec
}

func newMetrics(reg prometheus.Registerer) metrics {
	counter := func(name, help string) prometheus.Counter {
		return prometheus.NewCounter(prometheus.CounterOpts{Name: name, Help: help})
	}
	byTopic := func(name, help string) *prometheus.GaugeVec {
		return prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: name, Help: help}, []string{"topic"})
	}
	m := metrics{
		paused: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "logd_replica_retention_paused", Help: "1 while this leader pauses retention by age because clocks disagree.",
		}),
		moves: counter("logd_replica_retentions_total", "Times this node, as leader, moved the lowest offset."),
		refused: counter("logd_replica_retention_refused_total",
			"Deletions that this leader planned and then refused, because a second check found a record too young or a size not exceeded."),
		ratio: byTopic("logd_topic_unfinished_ratio",
			"Share of the topic's retain_size that unfinished jobs hold. The leader reports it for topics with keep_unfinished."),
		full: byTopic("logd_topic_full",
			"1 while the topic refuses produces because unfinished jobs fill its retain_size. The leader reports it for topics with keep_unfinished."),
	}
	if reg != nil {
		reg.MustRegister(m.paused, m.moves, m.refused, m.ratio, m.full)
	}
	return m
}
