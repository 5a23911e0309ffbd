package repair

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

// metrics holds the Prometheus metrics of a Repairer.
type metrics struct {
	corruptions, repairs, entries, drops, checkpoints, offsets prometheus.Counter
	repairing                                                  prometheus.Gauge
}

func newMetrics(reg prometheus.Registerer) *metrics {
	counter := func(name, help string) prometheus.Counter {
		return promauto.With(reg).NewCounter(prometheus.CounterOpts{Namespace: "logd", Subsystem: "replica", Name: name, Help: help})
	}
	repairing := promauto.With(reg).NewGauge(prometheus.GaugeOpts{
		Namespace: "logd", Subsystem: "replica", Name: "repairing", Help: "1 while this node has corruption of any kind.",
	})
	return &metrics{
		repairing:   repairing,
		corruptions: counter("damages_total", "Times an intact node found corruption."),
		repairs:     counter("repairs_total", "Times this node repaired all its corruption."),
		entries:     counter("repaired_entries_total", "Corrupt entries replaced by a peer's."),
		drops:       counter("dropped_tails_total", "Corrupt log tails truncated because they were never committed."),
		checkpoints: counter("repaired_checkpoints_total", "Checkpoints replaced by a peer's."),
		offsets:     counter("repaired_offset_files_total", "Offset index files repaired."),
	}
}
