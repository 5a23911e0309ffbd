package divergence

import "github.com/prometheus/client_golang/prometheus"

// Metrics are shared by a node's successive detectors.
type Metrics struct {
	Agree, Differ, Unknown prometheus.Counter
	agreed, doubted        prometheus.Gauge
}

// NewMetrics creates the metrics, and registers them with reg unless reg is nil.
func NewMetrics(reg prometheus.Registerer) *Metrics {
	opts := func(name, help string) prometheus.Opts {
		return prometheus.Opts{Namespace: "logd", Subsystem: "replica", Name: name, Help: help}
	}
	compared := prometheus.NewCounterVec(prometheus.CounterOpts(
		opts("states_compared_total", "Comparisons of this node's state with the one that a leader announced, and differences that others reported.")), []string{"result"})
	m := &Metrics{
		Agree: compared.WithLabelValues("agree"), Differ: compared.WithLabelValues("differ"), Unknown: compared.WithLabelValues("unknown"),
		agreed:  prometheus.NewGauge(prometheus.GaugeOpts(opts("state_agreed_index", "Newest index at which this node's state matched that of another node that led."))),
		doubted: prometheus.NewGauge(prometheus.GaugeOpts(opts("state_doubted", "1 while this node's state differs from another node's and the voters have not decided which is correct."))),
	}
	if reg != nil {
		reg.MustRegister(compared, m.agreed, m.doubted)
	}
	return m
}
