package telemetry

import (
	armon "github.com/armon/go-metrics"
	metrics "github.com/hashicorp/go-metrics"
)

// raftSink adapts a Sink to armon/go-metrics, to which raft reports. That module and hashicorp/go-metrics, which serf
// and memberlist use, each have their own global instance and their own type of label.
type raftSink struct{ *Sink }

func installRaftSink(s *Sink) error {
	c := armon.DefaultConfig("")
	c.EnableHostname = false
	c.EnableRuntimeMetrics = false
	_, err := armon.NewGlobal(c, raftSink{s})
	return err
}

func (s raftSink) SetGaugeWithLabels(key []string, val float32, labels []armon.Label) {
	s.Sink.SetGaugeWithLabels(key, val, convertLabels(labels))
}

func (s raftSink) IncrCounterWithLabels(key []string, val float32, labels []armon.Label) {
	s.Sink.IncrCounterWithLabels(key, val, convertLabels(labels))
}

func (s raftSink) AddSampleWithLabels(key []string, val float32, labels []armon.Label) {
	s.Sink.AddSampleWithLabels(key, val, convertLabels(labels))
}

func convertLabels(labels []armon.Label) []metrics.Label {
	out := make([]metrics.Label, len(labels))
	for i, l := range labels {
		out[i] = metrics.Label(l)
	}
	return out
}
