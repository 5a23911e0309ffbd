package batcher

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/logd-io/logd/internal/replica/state/machine"
)

// Metrics are shared by a node's successive batchers.
type Metrics struct {
	inFlight   prometheus.Gauge
	entryBytes prometheus.Histogram
	batchSize  prometheus.Histogram
	seconds    prometheus.Histogram
	accepted   prometheus.Counter
	duplicate  prometheus.Counter
	refused    prometheus.Counter
	unknown    prometheus.Counter
	overloaded prometheus.Counter
	conflicts  prometheus.Counter
}

// NewMetrics creates the metrics, and registers them with reg unless reg is nil.
func NewMetrics(reg prometheus.Registerer) *Metrics {
	batches := prometheus.NewCounterVec(prometheus.CounterOpts{
		Namespace: "logd", Subsystem: "replica", Name: "batches_total", Help: "Batches this node proposed, by the state machine's verdict.",
	}, []string{"verdict"})
	m := &Metrics{
		inFlight: prometheus.NewGauge(prometheus.GaugeOpts{
			Namespace: "logd", Subsystem: "replica", Name: "in_flight_bytes", Help: "Size of the batches that await their outcome.",
		}),
		entryBytes: prometheus.NewHistogram(prometheus.HistogramOpts{
			Namespace: "logd", Subsystem: "replica", Name: "entry_bytes",
			Help: "Size of proposed entries.", Buckets: prometheus.ExponentialBuckets(256, 4, 7),
		}),
		batchSize: prometheus.NewHistogram(prometheus.HistogramOpts{
			Namespace: "logd", Subsystem: "replica", Name: "batch_records",
			Help: "Records per proposed batch.", Buckets: prometheus.ExponentialBuckets(1, 4, 8),
		}),
		seconds: prometheus.NewHistogram(prometheus.HistogramOpts{
			Namespace: "logd", Subsystem: "replica", Name: "append_seconds",
			Help:    "Time from accepting a batch until it is replicated and applied.",
			Buckets: prometheus.ExponentialBuckets(0.0005, 2, 15), // 0.5 ms to 8 s
		}),
		accepted:  batches.WithLabelValues("accepted"),
		duplicate: batches.WithLabelValues("duplicate"),
		refused:   batches.WithLabelValues("refused"),
		unknown: prometheus.NewCounter(prometheus.CounterOpts{
			Namespace: "logd", Subsystem: "replica", Name: "unknown_outcomes_total", Help: "Batches whose outcome this node could not learn.",
		}),
		overloaded: prometheus.NewCounter(prometheus.CounterOpts{
			Namespace: "logd", Subsystem: "replica", Name: "overloaded_total", Help: "Batches refused at max_in_flight.",
		}),
		conflicts: prometheus.NewCounter(prometheus.CounterOpts{
			Namespace: "logd", Subsystem: "keys", Name: "conflicts_total",
			Help: "Writes that this node refused as the leader, because a condition on a key did not hold.",
		}),
	}
	if reg != nil {
		reg.MustRegister(m.inFlight, m.entryBytes, m.batchSize, m.seconds, batches, m.unknown, m.overloaded, m.conflicts)
	}
	return m
}

// count counts an applied proposal's verdicts.
func (m *Metrics) count(pr *proposal) {
	now := time.Now()
	for _, p := range pr.waiting {
		if p.isProgress() {
			continue
		}
		m.batchSize.Observe(float64(p.batch.Count))
		m.seconds.Observe(now.Sub(p.submitted).Seconds())
		m.counterOf(p).Inc()
		for i, o := range p.outcomes {
			if o.Verdict == machine.KeyConflict && o.Cause == i {
				m.conflicts.Inc()
			}
		}
	}
}

// counterOf returns the counter for the verdict on p. A new batch counts as its most successful part.
func (m *Metrics) counterOf(p *PendingBatch) prometheus.Counter {
	switch {
	case p.err != nil:
		return m.refused
	case p.res.Duplicate:
		return m.duplicate
	}
	counter := m.refused
	for _, part := range p.res.Parts {
		if part.Duplicate {
			counter = m.duplicate
		} else if part.Err == nil {
			return m.accepted
		}
	}
	return counter
}
