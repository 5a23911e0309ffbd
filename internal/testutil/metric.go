package testutil

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
	"github.com/stretchr/testify/require"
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
	values := map[string]float64{}
	for _, f := range gather(t, g) {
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

// Sum returns the sum of the counters or gauges with that name and those labels, or 0 if there is
// none. labels alternates names and values.
func Sum(t testing.TB, g prometheus.Gatherer, name string, labels ...string) (sum float64) {
	t.Helper()
	for _, f := range gather(t, g) {
		for _, m := range f.GetMetric() {
			if f.GetName() == name && hasLabels(m, labels) {
				sum += valueOf(m)
			}
		}
	}
	return sum
}

func hasLabels(m *dto.Metric, labels []string) bool {
	for pair := range slices.Chunk(labels, 2) {
		if !slices.ContainsFunc(m.GetLabel(), func(l *dto.LabelPair) bool { return l.GetName() == pair[0] && l.GetValue() == pair[1] }) {
			return false
		}
	}
	return true
}

// SeriesAroundFlood calls the function concurrently, once for each number below 1000. It returns the number of series
// after the first ten calls and after all of them.
func SeriesAroundFlood(t testing.TB, g prometheus.Gatherer, call func(i int)) (before, after int) {
	t.Helper()
	flood := func(from, to int) (series int) {
		const workers = 32
		var wg sync.WaitGroup
		for w := range workers {
			wg.Go(func() {
				for i := from + w; i < to; i += workers {
					call(i)
				}
			})
		}
		wg.Wait()
		for _, f := range gather(t, g) {
			series += len(f.GetMetric())
		}
		return series
	}
	return flood(0, 10), flood(10, 1000)
}

// Scrape returns the metrics of the process with that admin address, with the keys of ParseMetrics.
func Scrape(ctx context.Context, t testing.TB, admin string) map[string]float64 {
	t.Helper()
	values, err := ParseMetrics(Get(ctx, t, "http://"+admin+"/metrics").Body)
	require.NoError(t, err)
	return values
}

// ParseMetrics returns the values on a /metrics page. The key of a series is its name and labels as
// the page prints them, such as `logd_gossip_members{role="proxy",state="alive"}`.
func ParseMetrics(page string) (map[string]float64, error) {
	values := map[string]float64{}
	for line := range strings.Lines(page) {
		space := strings.LastIndexByte(line, ' ') // labels may contain spaces too
		if space < 0 || line[0] == '#' {
			continue
		}
		value, err := strconv.ParseFloat(strings.TrimSpace(line[space:]), 64)
		if err != nil {
			return nil, fmt.Errorf("metric %s: %w", line[:space], err)
		}
		values[line[:space]] = value
	}
	return values, nil
}

func gather(t testing.TB, g prometheus.Gatherer) []*dto.MetricFamily {
	t.Helper()
	families, err := g.Gather()
	require.NoError(t, err)
	return families
}

func valueOf(m *dto.Metric) float64 { return m.GetCounter().GetValue() + m.GetGauge().GetValue() }
