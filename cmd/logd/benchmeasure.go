package main

import (
	"fmt"
	"math/bits"
	"strings"
	"sync"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/logd-io/logd/internal/cli"
)

// The range and the precision of the recorded durations.
const (
	minLatency    = time.Microsecond
	maxLatency    = 10 * time.Minute
	latencyDigits = 3 // significant digits
)

// maxInitialFailures is the number of failed calls after which a benchmark gives up, if no call has succeeded.
const maxInitialFailures = 100

// benchStats collects the results of a benchmark. It is safe for concurrent use.
type benchStats struct {
	start time.Time

	mu           sync.Mutex
	lastRecordAt time.Time               // when the last record was counted; guarded by mu, like the fields below
	latencies    *hdrhistogram.Histogram // in microseconds
	records      uint64
	bytes        uint64
	failed       uint64
	firstErr     error // the first error
}

func newBenchStats() *benchStats {
	now := time.Now()
	return &benchStats{start: now, lastRecordAt: now, latencies: hdrhistogram.New(minLatency.Microseconds(), maxLatency.Microseconds(), latencyDigits)}
}

// observe counts a failure if err is set. Otherwise it counts one record with its size in bytes and its latency,
// measured from startTime.
func (m *benchStats) observe(startTime time.Time, size int, err error) {
	now := time.Now()
	m.mu.Lock()
	defer m.mu.Unlock()
	if err != nil {
		m.failed++
		if m.firstErr == nil {
			m.firstErr = err
		}
		return
	}
	took := min(max(now.Sub(startTime), minLatency), maxLatency)
	_ = m.latencies.RecordValue(took.Microseconds()) // cannot fail, since it is in range
	m.records++
	m.bytes += uint64(size)
	m.lastRecordAt = now
}

// count counts a record without its duration.
func (m *benchStats) count(size int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.records++
	m.bytes += uint64(size)
	m.lastRecordAt = time.Now()
}

// hasOnlyFailures returns whether at least maxInitialFailures calls have failed and none has succeeded.
func (m *benchStats) hasOnlyFailures() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.records == 0 && m.failed >= maxInitialFailures
}

// progressLine returns the line that shows the benchmark's progress.
func (m *benchStats) progressLine() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	seconds := time.Since(m.start).Seconds()
	text := fmt.Sprintf("%.0f s  %d records  %.0f/s", seconds, m.records, float64(m.records)/seconds)
	if m.latencies.TotalCount() > 0 {
		text += fmt.Sprintf("  p50 %s  p99 %s", m.quantile(50), m.quantile(99))
	}
	if m.failed > 0 {
		text += fmt.Sprintf("  failed %d", m.failed)
	}
	return text
}

func (m *benchStats) quantile(q float64) time.Duration {
	return time.Duration(m.latencies.ValueAtQuantile(q)) * time.Microsecond
}

// summary is the result of a benchmark, as -format json writes it.
type summary struct {
	Records        uint64             `json:"records"`
	Failed         uint64             `json:"failed"`
	Seconds        float64            `json:"seconds"` // from the start to the last record
	PerSecond      float64            `json:"records_per_second"`
	BytesPerSecond float64            `json:"bytes_per_second"` // counts only the records' values
	Latency        map[string]float64 `json:"latency_seconds,omitempty"`
	Histogram      []bucket           `json:"histogram,omitempty"`
}

// bucket is one bar of the latency histogram. It counts the records whose latency is at least the previous bucket's
// Below, and less than its own.
type bucket struct {
	Below float64 `json:"below_seconds"`
	Count int64   `json:"count"`
}

func (m *benchStats) summary() summary {
	m.mu.Lock()
	defer m.mu.Unlock()
	s := summary{Records: m.records, Failed: m.failed, Seconds: m.lastRecordAt.Sub(m.start).Seconds()}
	if s.Seconds > 0 {
		s.PerSecond = float64(m.records) / s.Seconds
		s.BytesPerSecond = float64(m.bytes) / s.Seconds
	}
	if m.latencies.TotalCount() == 0 {
		return s
	}
	s.Latency = map[string]float64{
		"min": microsToSeconds(m.latencies.Min()), "mean": m.latencies.Mean() / 1e6, "max": microsToSeconds(m.latencies.Max()),
		"p50": m.quantile(50).Seconds(), "p90": m.quantile(90).Seconds(),
		"p99": m.quantile(99).Seconds(), "p99.9": m.quantile(99.9).Seconds(),
	}
	s.Histogram = m.buckets()
	return s
}

func microsToSeconds(micros int64) float64 { return float64(micros) / 1e6 }

// buckets returns one bucket for each power of two in microseconds, from the first to the last that is
// not empty.
func (m *benchStats) buckets() []bucket {
	low, high := bits.Len64(uint64(m.latencies.Min())), bits.Len64(uint64(m.latencies.Max()))
	out := make([]bucket, high-low+1)
	for i := range out {
		out[i].Below = microsToSeconds(1 << (low + i))
	}
	for _, b := range m.latencies.Distribution() {
		if b.Count > 0 {
			// The histogram merges close values into one bucket; b.From is the lowest value of the bucket.
			out[max(0, bits.Len64(uint64(b.From))-low)].Count += b.Count
		}
	}
	return out
}

// report prints the result, and returns an error if any record failed. latencyLabel describes what the latencies
// measure, if there are any.
func (m *benchStats) report(env cli.Env, format cli.Format, latencyLabel string) error {
	s := m.summary()
	if err := s.write(env, format, latencyLabel); err != nil {
		return err
	}
	if s.Failed > 0 {
		return fmt.Errorf("%d failed, the first with: %w", s.Failed, m.firstErr)
	}
	return nil
}

func (s summary) write(env cli.Env, format cli.Format, latencyLabel string) error {
	if format == cli.JSON {
		return cli.WriteJSON(env.Stdout, s)
	}
	rows := cli.NewRows("RECORDS", "FAILED", "SECONDS", "RECORDS/S", "MIB/S")
	rows.Add(s.Records, s.Failed, fmt.Sprintf("%.2f", s.Seconds), fmt.Sprintf("%.0f", s.PerSecond), fmt.Sprintf("%.2f", s.BytesPerSecond/(1<<20)))
	if err := rows.Write(env.Stdout); err != nil || len(s.Histogram) == 0 {
		return err
	}
	rows = cli.NewRows("MIN", "MEAN", "P50", "P90", "P99", "P99.9", "MAX")
	var cells []any
	for _, name := range []string{"min", "mean", "p50", "p90", "p99", "p99.9", "max"} {
		cells = append(cells, formatLatency(s.Latency[name]))
	}
	rows.Add(cells...)
	if _, err := fmt.Fprintf(env.Stdout, "\nHow long %s:\n\n", latencyLabel); err != nil {
		return err
	}
	if err := rows.Write(env.Stdout); err != nil {
		return err
	}
	if _, err := fmt.Fprintln(env.Stdout); err != nil {
		return err
	}
	return s.writeHistogram(env)
}

// barWidth is the length of the longest bar.
const barWidth = 50

func (s summary) writeHistogram(env cli.Env) error {
	var maxCount int64
	for _, b := range s.Histogram {
		maxCount = max(maxCount, b.Count)
	}
	rows := cli.NewRows("BELOW", "RECORDS", "")
	for _, b := range s.Histogram {
		rows.Add(formatLatency(b.Below), b.Count, strings.Repeat("#", int((b.Count*barWidth+maxCount-1)/maxCount)))
	}
	return rows.Write(env.Stdout)
}

// formatLatency formats a duration with three digits.
func formatLatency(seconds float64) string {
	d := time.Duration(seconds * float64(time.Second))
	for unit := time.Nanosecond; ; unit *= 10 {
		if d < 1000*unit {
			return d.Round(unit).String()
		}
	}
}
