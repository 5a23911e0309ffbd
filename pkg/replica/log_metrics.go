package replica

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// retentionMetrics are the metrics that retention updates. The other gauges are computed at each scrape.
type retentionMetrics struct {
	paused  prometheus.Gauge
	moves   prometheus.Counter
	refused prometheus.Counter
}

func newRetentionMetrics(reg prometheus.Registerer, r *Replica) *retentionMetrics {
	m := &retentionMetrics{
		paused: prometheus.NewGauge(prometheus.GaugeOpts(metricOpts("retention_paused", "1 while this leader pauses retention by age because clocks disagree."))),
		moves:  prometheus.NewCounter(prometheus.CounterOpts(metricOpts("retentions_total", "Times this node, as leader, moved the lowest offset."))),
		refused: prometheus.NewCounter(prometheus.CounterOpts(metricOpts("retention_refused_total",
			"Deletions by age that this leader planned and then refused, because a second check found a record too young."))),
	}
	if reg == nil {
		return m
	}
	reg.MustRegister(m.paused, m.moves, m.refused)
	gauge := func(name, help string, f func() float64) {
		reg.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts(metricOpts(name, help)), f))
	}
	log := r.store.Log()
	gauge("commit_index", "Highest Raft index known to be committed.", func() float64 { return float64(r.committed()) })
	gauge("applied_index", "Raft index of the last entry that the state machine applied.", func() float64 {
		if e := r.engine.Load(); e != nil {
			return float64(e.fsm.applied.Load())
		}
		return 0
	})
	gauge("last_index", "Raft index of the last entry on disk.", func() float64 { return float64(log.Last()) })
	gauge("voters", "Servers with a vote in the Raft configuration.", func() float64 {
		return float64(len(votersOf(r.View().Peers)))
	})
	gauge("lowest_offset", "Lowest position that any topic keeps; without named topics, the lowest offset.", func() float64 { return float64(r.topics.View().Lowest) })
	gauge("visible_offset", "Position of the next record, counted over all topics; without named topics, its offset.", func() float64 { return float64(log.Visible()) })
	gauge("retained_bytes", "Size of the log's segments and packs on disk.", func() float64 { return float64(log.Stats().Bytes + r.topics.Packs.Size()) })
	gauge("removing_bytes", "Size of the segments that await deletion.", func() float64 { return float64(log.Stats().GoingBytes) })
	gauge("clock_skew_seconds", "How far this node's clock is ahead of the majority's; 0 within a minute.", func() float64 { return r.clock.Skew().Seconds() })
	gauge("oldest_record_age_seconds", "Time since the leader appended the oldest readable record, by this node's clock.", r.oldestRecordAge)
	return m
}

// oldestRecordAge returns the age of the oldest readable batch in seconds, by this node's clock, or 0 if there is
// none.
func (r *Replica) oldestRecordAge() float64 {
	log := r.store.Log()
	v := r.topics.View()
	stamp, ok := r.topics.Packs.TimeAt(v.Runs, v.Lowest)
	if !ok {
		stamp, ok = log.TimeAt(log.Lowest())
	}
	if !ok {
		return 0
	}
	return max(r.clock.Now().Sub(time.Unix(0, stamp)), 0).Seconds()
}
