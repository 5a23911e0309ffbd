package telemetry

import (
	"fmt"
	"strings"

	metrics "github.com/hashicorp/go-metrics"
	"github.com/prometheus/client_golang/prometheus"
)

// Sink exports the metrics that raft, serf and memberlist report through go-metrics to a
// Prometheus registry, with our names and in base units. It drops metrics that are not in
// bridge.go: go-metrics makes names from peers and events, and does not distinguish durations
// from counts, or milliseconds from bytes.
type Sink struct {
	counters map[string][]bridgedMetric[*prometheus.CounterVec] // by key; a key may be exported under two names
	gauges   map[string]bridgedMetric[*prometheus.GaugeVec]
	samples  map[string]bridgedMetric[prometheus.ObserverVec]
}

type bridgedMetric[V any] struct {
	vec    V
	labels []string // the labels in go-metrics, in the order of vec
	scale  float64
}

var _ metrics.MetricSink = (*Sink)(nil)

// NewSink registers the metrics with program as their prefix.
func NewSink(program string, reg prometheus.Registerer) (*Sink, error) {
	s := &Sink{
		counters: map[string][]bridgedMetric[*prometheus.CounterVec]{},
		gauges:   map[string]bridgedMetric[*prometheus.GaugeVec]{},
		samples:  map[string]bridgedMetric[prometheus.ObserverVec]{},
	}
	for _, b := range bridge() {
		if program != "logd" && strings.HasPrefix(b.key, "raft.") {
			continue // only a node runs Raft
		}
		name := program + "_" + b.name
		ours := ownLabelNames(b.labels)
		var c prometheus.Collector
		switch b.kind {
		case counter:
			vec := prometheus.NewCounterVec(prometheus.CounterOpts{Name: name, Help: b.help}, ours)
			if len(ours) == 0 {
				vec.WithLabelValues() // export 0 until something happens
			}
			s.counters[b.key] = append(s.counters[b.key], bridgedMetric[*prometheus.CounterVec]{vec, b.labels, 1})
			c = vec
		case gauge:
			vec := prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: name, Help: b.help}, ours)
			if b.key == healthScoreKey {
				vec.WithLabelValues() // it begins at 0, and memberlist reports only changes
			}
			s.gauges[b.key] = bridgedMetric[*prometheus.GaugeVec]{vec, b.labels, 1}
			c = vec
		case milliseconds:
			vec := prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: name, Help: b.help, Buckets: durationBuckets()}, ours)
			if len(ours) == 0 {
				vec.WithLabelValues()
			}
			s.samples[b.key] = bridgedMetric[prometheus.ObserverVec]{vec, b.labels, 1e-3}
			c = vec
		case sample:
			vec := prometheus.NewSummaryVec(prometheus.SummaryOpts{Name: name, Help: b.help}, ours)
			if len(ours) == 0 {
				vec.WithLabelValues()
			}
			s.samples[b.key] = bridgedMetric[prometheus.ObserverVec]{vec, b.labels, 1}
			c = vec
		}
		if err := reg.Register(c); err != nil {
			return nil, fmt.Errorf("register %s: %w", name, err)
		}
	}
	return s, nil
}

// InstallGlobal makes raft, serf and memberlist write to the sink. Only a main may call it, since
// the libraries have one instance per process.
func (s *Sink) InstallGlobal() error {
	c := metrics.DefaultConfig("")
	c.EnableHostname = false
	c.EnableRuntimeMetrics = false // the Go collector has them
	if _, err := metrics.NewGlobal(c, s); err != nil {
		return err
	}
	return installRaftSink(s)
}

// durationBuckets returns buckets from half a millisecond to ten seconds.
func durationBuckets() []float64 {
	return []float64{.0005, .001, .002, .005, .01, .02, .05, .1, .2, .5, 1, 2, 5, 10}
}

// values returns the values for the labels of vec. A missing label is empty.
func (b bridgedMetric[V]) values(labels []metrics.Label) []string {
	if len(b.labels) == 0 {
		return nil
	}
	values := make([]string, len(b.labels))
	for i, name := range b.labels {
		for _, l := range labels {
			if l.Name == name {
				values[i] = l.Value
			}
		}
	}
	return values
}

// find returns the entry for a key of go-metrics. It joins the words on the stack, since raft reports many
// values for each commit.
func find[V any](byKey map[string]V, key []string) (V, bool) {
	name := make([]byte, 0, 128)
	for i, word := range key {
		if i > 0 {
			name = append(name, '.')
		}
		name = append(name, word...)
	}
	v, ok := byKey[string(name)]
	return v, ok
}

// SetGauge and the methods after it implement metrics.MetricSink.
func (s *Sink) SetGauge(key []string, val float32) { s.SetGaugeWithLabels(key, val, nil) }

func (s *Sink) SetGaugeWithLabels(key []string, val float32, labels []metrics.Label) {
	if b, ok := find(s.gauges, key); ok {
		b.vec.WithLabelValues(b.values(labels)...).Set(float64(val) * b.scale)
	}
}

func (s *Sink) IncrCounter(key []string, val float32) { s.IncrCounterWithLabels(key, val, nil) }

func (s *Sink) IncrCounterWithLabels(key []string, val float32, labels []metrics.Label) {
	if val < 0 {
		// A Prometheus counter panics if it falls.
		return
	}
	counters, _ := find(s.counters, key)
	for _, b := range counters {
		b.vec.WithLabelValues(b.values(labels)...).Add(float64(val) * b.scale)
	}
}

func (s *Sink) AddSample(key []string, val float32) { s.AddSampleWithLabels(key, val, nil) }

func (s *Sink) AddSampleWithLabels(key []string, val float32, labels []metrics.Label) {
	if b, ok := find(s.samples, key); ok {
		b.vec.WithLabelValues(b.values(labels)...).Observe(float64(val) * b.scale)
	}
}

// EmitKey drops the value, since none of the libraries uses it.
func (s *Sink) EmitKey([]string, float32) {}
