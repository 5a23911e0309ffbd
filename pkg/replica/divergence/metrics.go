package divergence

import "github.com/prometheus/client_golang/prometheus"

// Metrics are shared by the detectors that a node has one after the other.
type Metrics struct {
	Agree, Differ, Unknown prometheus.Counter
	agreed, doubted        prometheus.Gauge
}

// NewMetrics registers them with reg, unless that is nil.
func NewMetrics(reg prometheus.Registerer) *Metrics {
	opts := func(name, help string) prometheus.Opts {
		return prometheus.Opts{Namespace: "logd", Subsystem: "replica", Name: name, Help: help}
	}
	compared := prometheus.NewCounterVec(prometheus.CounterOpts(
		opts("states_compared_total", "Announced states, by what this node's own at the same entry was.")), []string{"result"})
	m := &Metrics{
		Agree: compared.WithLabelValues("agree"), Differ: compared.WithLabelValues("differ"), Unknown: compared.WithLabelValues("unknown"),
		agreed:  prometheus.NewGauge(prometheus.GaugeOpts(opts("state_agreed_index", "Newest entry at which another leader's state was this node's."))),
		doubted: prometheus.NewGauge(prometheus.GaugeOpts(opts("state_doubted", "1 while this node's state differs from another's and the voters have not said which is right."))),
	}
	if reg != nil {
		reg.MustRegister(compared, m.agreed, m.doubted)
	}
	return m
}
