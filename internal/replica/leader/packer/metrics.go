package packer

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

// Metrics outlive a run of Raft.
type Metrics struct {
	tasks                                  *prometheus.CounterVec
	failures, written, fetched, mismatches prometheus.Counter
	throttled                              prometheus.Counter
	unindexed, produceLimit                prometheus.Gauge
	Corrupt                                prometheus.Counter
}

// NewMetrics registers the metrics, unless reg is nil.
func NewMetrics(reg prometheus.Registerer) *Metrics {
	with := promauto.With(reg)
	opts := func(name, help string) prometheus.CounterOpts {
		return prometheus.CounterOpts{Namespace: "logd", Subsystem: "packs", Name: name, Help: help}
	}
	m := &Metrics{
		tasks:      with.NewCounterVec(opts("tasks_total", "Tasks that this node has finished as the leader: flush, merge, rewrite, index or compact."), []string{"kind"}),
		failures:   with.NewCounter(opts("task_failures_total", "Tasks that failed while this node led. It retries them.")),
		written:    with.NewCounter(opts("written_bytes_total", "Size of the packs and indexes that this node has built as the leader.")),
		fetched:    with.NewCounter(opts("fetched_bytes_total", "Size of the packs and indexes that this node has fetched from peers.")),
		mismatches: with.NewCounter(opts("mismatches_total", "Tasks whose output this node refused, because it differed from the node's own records.")),
		throttled:  with.NewCounter(opts("throttled_seconds_total", "Time that batches have waited because packing is behind and the disks are filling.")),
		Corrupt:    with.NewCounter(opts("corruptions_total", "Corrupt packs and indexes that this node has found.")),
	}
	m.unindexed = with.NewGauge(prometheus.GaugeOpts{
		Name: "logd_keys_unindexed_runs", Help: "Runs of packs that the leader has yet to index for a topic that got keys late; 0 on followers.",
	})
	m.produceLimit = with.NewGauge(prometheus.GaugeOpts{
		Name: "logd_packs_produce_limit_bytes_per_second", Help: "Rate to which this leader slows producers because packing is behind; 0 without a limit.",
	})
	for _, kind := range []string{kindFlush, kindMerge, kindRewrite, kindIndex, kindCompact} {
		m.tasks.WithLabelValues(kind)
	}
	return m
}
