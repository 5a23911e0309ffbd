package retention

import "github.com/prometheus/client_golang/prometheus"

type metrics struct {
	paused         prometheus.Gauge
	moves, refused prometheus.Counter
	// These have a series for each topic with keep_unfinished, and for others with many jobs, while this node leads.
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
			"Share that unfinished and dead jobs hold of the space at which their topic refuses produces. The leader reports it from 0.5 on, and always with keep_unfinished."),
		full: byTopic("logd_topic_full",
			"1 while the topic refuses produces because its jobs take too much space. The leader reports it with logd_topic_unfinished_ratio."),
	}
	if reg != nil {
		reg.MustRegister(m.paused, m.moves, m.refused, m.ratio, m.full)
	}
	return m
}
