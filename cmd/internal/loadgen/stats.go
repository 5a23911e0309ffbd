package loadgen

import (
	"math/bits"
	"sync"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// The range and the precision of the recorded durations.
const (
	minLatency    = time.Microsecond
	maxLatency    = 10 * time.Minute
	latencyDigits = 3 // significant digits
)

// maxInitialFailures is the number of failed calls after which a benchmark gives up, if no call has succeeded.
const maxInitialFailures = 100

// stats collects the results of a benchmark. It is safe for concurrent use.
type stats struct {
	start time.Time

	mu           sync.Mutex
	lastRecordAt time.Time               // when the last record was counted; guarded by mu, like the fields below
	latencies    *hdrhistogram.Histogram // in microseconds
	records      uint64
	bytes        uint64
	failed       uint64
	firstErr     error // the first error
}

func newStats() *stats {
	now := time.Now()
	return &stats{start: now, lastRecordAt: now, latencies: hdrhistogram.New(minLatency.Microseconds(), maxLatency.Microseconds(), latencyDigits)}
}

// observe counts a failure if err is set. Otherwise it counts one record with its size in bytes and its latency,
// measured from startTime.
func (m *stats) observe(startTime time.Time, size int, err error) {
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
func (m *stats) count(size int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.records++
	m.bytes += uint64(size)
	m.lastRecordAt = time.Now()
}

// hasOnlyFailures returns whether at least maxInitialFailures calls have failed and none has succeeded.
func (m *stats) hasOnlyFailures() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.records == 0 && m.failed >= maxInitialFailures
}

// Progress is the state of a running benchmark.
type Progress struct {
	Seconds         float64
	Records, Failed uint64
	P50, P99        time.Duration // 0: no latency was measured
}

// Progress returns the figures so far. It blocks the benchmark for less time than Summary.
func (m *stats) Progress() Progress {
	m.mu.Lock()
	defer m.mu.Unlock()
	return Progress{time.Since(m.start).Seconds(), m.records, m.failed, m.quantile(50), m.quantile(99)}
}

func (m *stats) quantile(q float64) time.Duration {
	return time.Duration(m.latencies.ValueAtQuantile(q)) * time.Microsecond
}

// Summary is the result of a benchmark.
type Summary struct {
	Records        uint64             `json:"records"`
	Failed         uint64             `json:"failed"`
	Seconds        float64            `json:"seconds"` // from the start to the last record
	PerSecond      float64            `json:"records_per_second"`
	BytesPerSecond float64            `json:"bytes_per_second"` // counts only the records' values
	Latency        map[string]float64 `json:"latency_seconds,omitempty"`
	Histogram      []Bucket           `json:"histogram,omitempty"`
	FirstError     error              `json:"-"`
}

// Bucket is one bar of the latency histogram. It counts the records whose latency is at least the previous bucket's
// Below, and less than its own.
type Bucket struct {
	Below float64 `json:"below_seconds"`
	Count int64   `json:"count"`
}

// Summary returns the result.
func (m *stats) Summary() Summary {
	m.mu.Lock()
	defer m.mu.Unlock()
	s := Summary{Records: m.records, Failed: m.failed, FirstError: m.firstErr, Seconds: m.lastRecordAt.Sub(m.start).Seconds()}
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
func (m *stats) buckets() []Bucket {
	low := bits.Len64(uint64(m.latencies.Min()))
	high := bits.Len64(uint64(m.latencies.Max()))
	out := make([]Bucket, high-low+1)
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
