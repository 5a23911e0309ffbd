package relay

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
	dto "github.com/prometheus/client_model/go"
)

// Metrics makes the metrics of the data path, whose names begin with logproxy_forward_.
type Metrics struct{ factory promauto.Factory }

// NewMetrics returns a Metrics that registers with reg. If reg is nil, nothing is registered.
func NewMetrics(reg prometheus.Registerer) Metrics { return Metrics{promauto.With(reg)} }

// Counter returns a new counter.
func (m Metrics) Counter(name, help string) prometheus.Counter {
	return m.factory.NewCounter(prometheus.CounterOpts{Namespace: "logproxy", Subsystem: "forward", Name: name, Help: help})
}

// Gauge registers a gauge with the value that read returns.
func (m Metrics) Gauge(name, help string, read func() float64) {
	m.factory.NewGaugeFunc(prometheus.GaugeOpts{Namespace: "logproxy", Subsystem: "forward", Name: name, Help: help}, read)
}

// Histogram returns a new histogram.
func (m Metrics) Histogram(name, help string, buckets []float64) prometheus.Histogram {
	return m.factory.NewHistogram(prometheus.HistogramOpts{Namespace: "logproxy", Subsystem: "forward", Name: name, Help: help, Buckets: buckets})
}

// Value returns what c has counted.
func Value(c prometheus.Counter) float64 {
	var m dto.Metric
	if c.Write(&m) != nil {
		return 0 // a counter can always be written
	}
	return m.GetCounter().GetValue()
}
