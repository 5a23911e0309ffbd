package replica

import (
	"math"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/logd-io/logd/internal/replica/consensus/divergence"
	"github.com/logd-io/logd/internal/replica/consensus/slowness"
	"github.com/logd-io/logd/internal/replica/leader/batcher"
)

// metrics are the replica's handles. Every name begins with logd_replica_.
type metrics struct {
	batches       *batcher.Metrics
	compared      *divergence.Metrics
	leader        prometheus.Gauge
	unreached     prometheus.Gauge
	lacking       prometheus.Gauge
	term          prometheus.Gauge
	leaderChanges prometheus.Counter
	checkpoints   prometheus.Counter
	installs      prometheus.Counter
	diskRefused   prometheus.Counter
	reads         prometheus.Histogram
	readSeconds   prometheus.Histogram

	cpuWait       prometheus.Gauge
	slow          prometheus.Gauge
	slowHandovers *prometheus.CounterVec

	requestIDs, requestIDWindow prometheus.Gauge
}

func newMetrics(reg prometheus.Registerer) *metrics {
	counter := func(name, help string) prometheus.Counter {
		return prometheus.NewCounter(prometheus.CounterOpts(metricOpts(name, help)))
	}
	gauge := func(name, help string) prometheus.Gauge {
		return prometheus.NewGauge(prometheus.GaugeOpts(metricOpts(name, help)))
	}
	m := &metrics{
		batches:       batcher.NewMetrics(reg),
		compared:      divergence.NewMetrics(reg),
		leader:        gauge("leader", "1 while this node leads and has applied an entry of its term."),
		unreached:     gauge("leader_unreached", "1 while this node hears its leader but cannot connect to it."),
		lacking:       gauge("lacking_records", "Retained records that lie below the start of this node's log."),
		term:          gauge("term", "Raft's current term."),
		leaderChanges: counter("leader_changes_total", "Leader changes that this node saw. The first leader after its start does not count."),
		checkpoints:   counter("checkpoints_total", "Checkpoints taken."),
		installs:      counter("installs_total", "Checkpoints installed from a leader."),
		diskRefused:   counter("disk_refused_total", "Batches refused because the leader or too many voters were below their disk reserve."),
		reads: prometheus.NewHistogram(prometheus.HistogramOpts{
			Namespace: "logd", Subsystem: "replica", Name: "read_index_calls",
			Help:    "Linearizable reads that shared one leadership check.",
			Buckets: prometheus.ExponentialBuckets(1, 4, 7),
		}),
		readSeconds: prometheus.NewHistogram(prometheus.HistogramOpts{
			Namespace: "logd", Subsystem: "replica", Name: "read_index_seconds",
			Help:    "Duration of a leadership check for linearizable reads.",
			Buckets: prometheus.ExponentialBuckets(0.0005, 4, 7),
		}),
		cpuWait: gauge("cpu_wait_seconds", "How long this node has recently waited for a CPU when it had work. 0 with fewer than three voters."),
		slow:    gauge("leader_slow", "1 while this node leads and has been far slower than a follower for some time."),
		slowHandovers: prometheus.NewCounterVec(prometheus.CounterOpts(metricOpts("slow_handovers_total",
			"Transfers of leadership that this node started because it was slow, by what it lacked: cpu or disk.")), []string{"reason"}),
		requestIDs: gauge("request_ids", "Request ids that the cluster keeps by age."),
		requestIDWindow: gauge("request_id_window_seconds",
			"Shortest time for which a principal's request ids are kept: the configured age, or less while the limit evicts ids. NaN while the node starts."),
	}
	m.requestIDWindow.Set(math.NaN())
	for _, cause := range []slowness.Cause{slowness.Starved, slowness.SlowDisk} {
		m.slowHandovers.WithLabelValues(string(cause)) // a series that begins at 1 would show no increase
	}
	if reg != nil {
		reg.MustRegister(m.leader, m.unreached, m.lacking, m.term, m.leaderChanges, m.checkpoints, m.installs,
			m.diskRefused, m.reads, m.readSeconds, m.requestIDs, m.requestIDWindow, m.cpuWait, m.slow, m.slowHandovers)
	}
	return m
}

func (r *Replica) registerVoteMetric() {
	if r.cfg.Registerer == nil {
		return
	}
	opts := metricOpts("vote_withheld", "1 while this node has no leader and lacks entries that it had acknowledged.")
	r.cfg.Registerer.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts(opts), func() float64 {
		if r.WithheldVote() == "" {
			return 0
		}
		return 1
	}))
}

func metricOpts(name, help string) prometheus.Opts {
	return prometheus.Opts{Namespace: "logd", Subsystem: "replica", Name: name, Help: help}
}
