package commitlog

import (
	"errors"

	"github.com/prometheus/client_golang/prometheus"
)

// metrics are the log's metrics. They count even if the log has no registerer.
type metrics struct {
	entries          prometheus.Counter
	bytes            prometheus.Counter
	sync             prometheus.Histogram
	append           prometheus.Histogram
	segments         prometheus.Gauge
	noSpace          prometheus.Counter
	hits             prometheus.Counter
	misses           prometheus.Counter
	corrupted        prometheus.Gauge
	corruptedOffsets prometheus.Gauge
	repaired         prometheus.Counter

	scrubBytes  prometheus.Counter
	scrubPasses prometheus.Counter
}

// newMetrics returns the metrics, registered with r unless that is nil.
func newMetrics(r prometheus.Registerer) (*metrics, error) {
	name := func(n, help string) prometheus.Opts {
		return prometheus.Opts{Namespace: "logd", Subsystem: "commitlog", Name: n, Help: help}
	}
	m := &metrics{
		entries:          prometheus.NewCounter(prometheus.CounterOpts(name("entries_total", "Entries appended."))),
		bytes:            prometheus.NewCounter(prometheus.CounterOpts(name("written_bytes_total", "Bytes of frames written."))),
		segments:         prometheus.NewGauge(prometheus.GaugeOpts(name("segments", "Segment files."))),
		noSpace:          prometheus.NewCounter(prometheus.CounterOpts(name("no_space_total", "Times a full disk prevented a new segment."))),
		hits:             prometheus.NewCounter(prometheus.CounterOpts(name("reads_cached_total", "Reads by offset served from the tail cache."))),
		misses:           prometheus.NewCounter(prometheus.CounterOpts(name("reads_disk_total", "Reads by offset served from segments."))),
		corrupted:        prometheus.NewGauge(prometheus.GaugeOpts(name("damaged_entries", "Unreadable entries that await repair."))),
		corruptedOffsets: prometheus.NewGauge(prometheus.GaugeOpts(name("damaged_offset_files", "Unreadable offset index files that await repair."))),
		repaired:         prometheus.NewCounter(prometheus.CounterOpts(name("repaired_entries_total", "Corrupt entries rewritten."))),
		scrubBytes:       prometheus.NewCounter(prometheus.CounterOpts(name("scrub_bytes_total", "Bytes that the scrub has read and verified."))),
		scrubPasses:      prometheus.NewCounter(prometheus.CounterOpts(name("scrub_passes_total", "Passes of the scrub over the whole log."))),
		sync: prometheus.NewHistogram(prometheus.HistogramOpts{
			Namespace: "logd", Subsystem: "commitlog", Name: "sync_seconds",
			Help:    "Duration of a segment's fdatasync.",
			Buckets: prometheus.ExponentialBuckets(0.0001, 2, 16), // 0.1 ms to 3.3 s
		}),
		append: prometheus.NewHistogram(prometheus.HistogramOpts{
			Namespace: "logd", Subsystem: "commitlog", Name: "append_seconds",
			Help:    "Time to write and sync entries.",
			Buckets: prometheus.ExponentialBuckets(0.0001, 2, 16),
		}),
	}
	if r == nil {
		return m, nil
	}
	// A log that a process opens again continues the same series.
	var err error
	m.entries, err = register(r, m.entries, err)
	m.bytes, err = register(r, m.bytes, err)
	m.segments, err = register(r, m.segments, err)
	m.noSpace, err = register(r, m.noSpace, err)
	m.hits, err = register(r, m.hits, err)
	m.misses, err = register(r, m.misses, err)
	m.corrupted, err = register(r, m.corrupted, err)
	m.corruptedOffsets, err = register(r, m.corruptedOffsets, err)
	m.repaired, err = register(r, m.repaired, err)
	m.scrubBytes, err = register(r, m.scrubBytes, err)
	m.scrubPasses, err = register(r, m.scrubPasses, err)
	m.sync, err = register(r, m.sync, err)
	m.append, err = register(r, m.append, err)
	return m, err
}

// register registers c and returns it. If an equal collector is registered already, it returns that one. It joins any
// error to prev.
func register[C prometheus.Collector](r prometheus.Registerer, c C, prev error) (C, error) {
	err := r.Register(c)
	var duplicate prometheus.AlreadyRegisteredError
	if errors.As(err, &duplicate) {
		if old, ok := duplicate.ExistingCollector.(C); ok {
			return old, prev
		}
	}
	return c, errors.Join(prev, err)
}
