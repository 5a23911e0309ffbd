package testutil

import (
	"fmt"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
)

// FindSeries returns all series of the metric with that name, ordered by their labels. It returns
// an error if gathering fails or the metric has no series.
func FindSeries(g prometheus.Gatherer, name string) ([]*dto.Metric, error) {
	families, err := g.Gather()
	if err != nil {
		return nil, err
	}
	for _, f := range families {
		if f.GetName() == name {
			return f.GetMetric(), nil
		}
	}
	return nil, fmt.Errorf("no metric %s", name)
}

// Metric returns the value of the first series of a counter or gauge. It fails the test if the
// metric does not exist.
func Metric(t testing.TB, g prometheus.Gatherer, name string) float64 {
	t.Helper()
	series, err := FindSeries(g, name)
	if err != nil {
		t.Fatal(err)
	}
	return valueOf(series[0])
}

// Metrics returns the values of all counters and gauges. A key is the metric's name followed by
// the values of its labels, separated by spaces.
func Metrics(t testing.TB, g prometheus.Gatherer) map[string]float64 {
	t.Helper()
	families, err := g.Gather()
	if err != nil {
		t.Fatal(err)
	}
	values := map[string]float64{}
	for _, f := range families {
		for _, m := range f.GetMetric() {
			key := f.GetName()
			for _, l := range m.GetLabel() {
				key += " " + l.GetValue()
			}
			values[key] = valueOf(m)
		}
	}
	return values
}

func valueOf(m *dto.Metric) float64 { return m.GetCounter().GetValue() + m.GetGauge().GetValue() }
