package monitor

import (
	"fmt"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/process/adminpage"
	"github.com/logd-io/logd/internal/replica/leader/packer"
)

// bucketWarnings covers a conflict too, since that is always a failure.
func bucketWarnings(b *packer.BucketReport) (warnings []string) {
	if b.Failure != "" {
		warnings = append(warnings, "the bucket fails: "+b.Failure)
	}
	if b.BadObjects > 0 {
		warnings = append(warnings, fmt.Sprintf("%d objects in %s are missing or corrupt; this node's log names them", b.BadObjects, b.URL))
	}
	if warning := b.Lifecycle.Warning(); warning != "" {
		warnings = append(warnings, warning)
	}
	return warnings
}

func bucketFacts(b *packer.BucketReport) []adminpage.Fact {
	if b.URL == "" {
		return nil
	}
	size := func(n int64) string { return syntax.Size(uint64(n)) }
	point := b.PointAt.UTC().Format(time.RFC3339)
	switch {
	case b.PointAt.IsZero():
		point = "none yet"
	case b.PointAge == 0:
		point += ", up to date"
	default:
		point += fmt.Sprintf(", %s behind", b.PointAge.Round(time.Second))
	}
	facts := []adminpage.Fact{
		{Name: "Bucket", Value: b.URL},
		{Name: "Uploaded", Value: fmt.Sprintf("%s, %s of them evicted; %s to upload", size(b.Stored), size(b.Evicted), size(b.Pending))},
		{Name: "Restore point", Value: point},
	}
	if rule := b.Lifecycle.First; rule.IsSet() {
		facts = append(facts, adminpage.Fact{Name: "Lifecycle rule", Value: fmt.Sprintf("%q, which deletes %s too early", rule.Rule, size(b.Lifecycle.Endangered))})
	}
	return facts
}

type bucketMetrics struct {
	descs
	replica       Replica
	pointInterval time.Duration

	stored, pending, evicted, bad, conflict, failing, age, timestamp, interval *prometheus.Desc
}

// BucketMetrics returns the gauges of a node's bucket. They have no series without one.
func BucketMetrics(r Replica, pointInterval time.Duration) prometheus.Collector {
	m := &bucketMetrics{replica: r, pointInterval: pointInterval}
	m.stored = m.add("logd_bucket_stored_bytes", "Size of the uploaded packs and indexes, without obsolete ones that await deletion.")
	m.pending = m.add("logd_bucket_pending_bytes", "Size of the packs and indexes that are not uploaded yet.")
	m.evicted = m.add("logd_bucket_evicted_bytes", "Size of the uploaded packs that are not on this node's disk.")
	m.bad = m.add("logd_bucket_bad_objects", "Objects that this node has found missing or corrupt.")
	m.conflict = m.add("logd_bucket_conflict", "1 while this node leads, and another cluster has written to its prefix.")
	m.failing = m.add("logd_bucket_failing", "1 while this node cannot upload, evict, delete or make a restore point.")
	m.age = m.add("logd_bucket_restore_point_age_seconds", "For how long the newest restore point has lacked changes; 0 in an idle cluster. Without one, it counts from the node's start.")
	m.timestamp = m.add("logd_bucket_restore_point_timestamp_seconds", "Time of the newest restore point; 0 if there is none.")
	m.interval = m.add("logd_bucket_restore_point_interval_seconds", "The setting bucket.restore_point_interval.")
	return m
}

// Collect implements prometheus.Collector.
func (m *bucketMetrics) Collect(ch chan<- prometheus.Metric) {
	b := m.replica.Stats().Packs.Bucket
	conflict := 0.0
	if b.URL == "" { // a node outside a cluster must not look backed up
		return
	}
	if b.IsConflict {
		conflict = 1
	}
	failing := 0.0
	if b.Failure != "" || b.Lifecycle.Endangered > 0 { // the node cannot evict those packs
		failing = 1
	}
	gauge(ch, m.stored, float64(b.Stored))
	gauge(ch, m.pending, float64(b.Pending))
	gauge(ch, m.evicted, float64(b.Evicted))
	gauge(ch, m.bad, float64(b.BadObjects))
	gauge(ch, m.conflict, conflict)
	gauge(ch, m.failing, failing)
	gauge(ch, m.age, b.PointAge.Seconds())
	gauge(ch, m.timestamp, float64(max(b.PointAt.UnixMilli(), 0))/1000)
	gauge(ch, m.interval, m.pointInterval.Seconds())
}
