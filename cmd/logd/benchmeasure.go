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
	shortest = time.Microsecond
	longest  = 10 * time.Minute
	digits   = 3 // significant digits
)

// maxInitialFailures is the number of failed calls after which a benchmark gives up, if no call has succeeded.
const maxInitialFailures = 100

// measure collects the results of a benchmark. It is safe for concurrent use.
type measure struct {
	start time.Time

	mu      sync.Mutex
	last    time.Time               // when the last record was counted; guarded by mu, like the fields below
	times   *hdrhistogram.Histogram // in microseconds
	records uint64
	bytes   uint64
	failed  uint64
	first   error // the first error
}

func newMeasure() *measure {
	now := time.Now()
	return &measure{start: now, last: now, times: hdrhistogram.New(shortest.Microseconds(), longest.Microseconds(), digits)}
}

// done counts a failure if err is set. Otherwise it counts one record with its size in bytes and its latency, measured
// from startTime.
func (m *measure) done(startTime time.Time, size int, err error) {
	now := time.Now()
	m.mu.Lock()
	defer m.mu.Unlock()
	if err != nil {
		m.failed++
		if m.first == nil {
			m.first = err
		}
		return
	}
	took := min(max(now.Sub(startTime), shortest), longest)
	_ = m.times.RecordValue(took.Microseconds()) // cannot fail, since it is in range
	m.records++
	m.bytes += uint64(size)
	m.last = now
}

// count counts a record without its duration.
func (m *measure) count(size int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.records++
	m.bytes += uint64(size)
	m.last = time.Now()
}

// isHopeless returns whether at least maxInitialFailures calls have failed and none has succeeded.
func (m *measure) isHopeless() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.records == 0 && m.failed >= maxInitialFailures
}

// line returns the text for the progress.
func (m *measure) line() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	seconds := time.Since(m.start).Seconds()
	text := fmt.Sprintf("%.0f s  %d records  %.0f/s", seconds, m.records, float64(m.records)/seconds)
	if m.times.TotalCount() > 0 {
		text += fmt.Sprintf("  p50 %s  p99 %s", m.quantile(50), m.quantile(99))
	}
	if m.failed > 0 {
		text += fmt.Sprintf("  failed %d", m.failed)
	}
	return text
}

func (m *measure) quantile(q float64) time.Duration {
	return time.Duration(m.times.ValueAtQuantile(q)) * time.Microsecond
}

// summary is the result of a benchmark, as -format json writes it.
type summary struct {
	Records        uint64             `json:"records"`
	Failed         uint64             `json:"failed"`
	Seconds        float64            `json:"seconds"` // from the start to the last record
	PerSecond      float64            `json:"records_per_second"`
	BytesPerSecond float64            `json:"bytes_per_second"` // of values
	Latency        map[string]float64 `json:"latency_seconds,omitempty"`
	Histogram      []bar              `json:"histogram,omitempty"`
}

// bar is one bucket of the latency histogram. It counts the records whose latency is at least the previous bar's
// Below, and less than its own.
type bar struct {
	Below float64 `json:"below_seconds"`
	Count int64   `json:"count"`
}

func (m *measure) summary() summary {
	m.mu.Lock()
	defer m.mu.Unlock()
	s := summary{Records: m.records, Failed: m.failed, Seconds: m.last.Sub(m.start).Seconds()}
	if s.Seconds > 0 {
		s.PerSecond = float64(m.records) / s.Seconds
		s.BytesPerSecond = float64(m.bytes) / s.Seconds
	}
	if m.times.TotalCount() == 0 {
		return s
	}
	s.Latency = map[string]float64{
		"min": seconds(m.times.Min()), "mean": m.times.Mean() / 1e6, "max": seconds(m.times.Max()),
		"p50": m.quantile(50).Seconds(), "p90": m.quantile(90).Seconds(),
		"p99": m.quantile(99).Seconds(), "p99.9": m.quantile(99.9).Seconds(),
	}
	s.Histogram = m.bars()
	return s
}

func seconds(micros int64) float64 { return float64(micros) / 1e6 }

// bars returns one bar for each power of two in microseconds, from the first to the last that is
// not empty.
func (m *measure) bars() []bar {
	low, high := bits.Len64(uint64(m.times.Min())), bits.Len64(uint64(m.times.Max()))
	out := make([]bar, high-low+1)
	for i := range out {
		out[i].Below = seconds(1 << (low + i))
	}
	for _, b := range m.times.Distribution() {
		if b.Count > 0 {
			// The histogram merges close values into one bucket; b.From is the lowest value of the bucket.
			out[max(0, bits.Len64(uint64(b.From))-low)].Count += b.Count
		}
	}
	return out
}

// report prints the result, and returns an error if any record failed. latencyLabel describes what the latencies
// measure, if there are any.
func (m *measure) report(env cli.Env, format cli.Format, latencyLabel string) error {
	s := m.summary()
	if err := s.write(env, format, latencyLabel); err != nil {
		return err
	}
	if s.Failed > 0 {
		return fmt.Errorf("%d failed, the first with: %w", s.Failed, m.first)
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
		cells = append(cells, short(s.Latency[name]))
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
	return s.draw(env)
}

// barWidth is the length of the longest bar.
const barWidth = 50

func (s summary) draw(env cli.Env) error {
	var most int64
	for _, b := range s.Histogram {
		most = max(most, b.Count)
	}
	rows := cli.NewRows("BELOW", "RECORDS", "")
	for _, b := range s.Histogram {
		rows.Add(short(b.Below), b.Count, strings.Repeat("#", int((b.Count*barWidth+most-1)/most)))
	}
	return rows.Write(env.Stdout)
}

// short formats a duration with three digits.
func short(seconds float64) string {
	d := time.Duration(seconds * float64(time.Second))
	for unit := time.Nanosecond; ; unit *= 10 {
		if d < 1000*unit {
			return d.Round(unit).String()
		}
	}
}
