package deletions

import (
	"bytes"
	"cmp"
	"slices"
	"strconv"
	"time"
)

// This file has the rules of "Segments" in internal/proxy/protocols/kafka/DESIGN.md.

// countsPacked follows: "retention.bytes counts records as the packs store them".
func (m *model) countsPacked(t *topic) bool {
	return t.config.RetainSize > 0 && m.topics[t.base()].given[retentionBytes] != reset
}

// withoutCompressed takes the topic's size out of the causes for r, if the packs can store the records from r on within it. The
// model knows only that zeros shrink to less than a hundredth.
func (m *model) withoutCompressed(t *topic, r *item, causes []cause) []cause {
	if !m.countsPacked(t) || !slices.Contains(causes, topicSize) {
		return causes
	}
	stored := int64(0)
	for _, later := range t.records[r.batch:] {
		stored += later.maxSize
		if len(later.value) > 0 && later.value[0] == 0 && len(bytes.TrimLeft(later.value, "\x00")) == 0 {
			stored -= int64(len(later.value)) * 99 / 100
		}
	}
	return filter(causes, func(c cause) bool { return c != topicSize || stored > t.config.RetainSize })
}

// segmentSpan returns the segment.ms of a topic whose compaction spares an active segment, and otherwise 0.
func (m *model) segmentSpan(t *topic) time.Duration {
	given := m.topics[t.base()].given
	if !t.isCompacted() || given[cleanupPolicy] == reset && given[segmentMs] == reset {
		return 0
	}
	ms, _ := strconv.Atoi(given[segmentMs])
	return cmp.Or(time.Duration(ms)*time.Millisecond, week)
}

// mayBeActive reports whether r can be among "the records of the last segment.ms before the partition's newest one".
func (m *model) mayBeActive(t *topic, r *item) bool {
	span := m.segmentSpan(t)
	if span == 0 || r == nil || r.offset < t.forcedTo {
		return false
	}
	return t.records[t.next()-1].appendedAt.Sub(r.appendedAt) <= span+span/8+checkInterval
}

// isActive reports whether r certainly is among them. An erasure ends that, and so does an earlier compaction with other settings.
func (m *model) isActive(t *topic, r *item) bool {
	span := m.segmentSpan(t)
	if span == 0 || r.offset < max(t.compactedFrom, t.sparedFrom) || !r.appendedAt.After(m.erasedAt[t.base()]) || !r.restoredAt.IsZero() {
		return false
	}
	last := t.records[t.next()-1]
	return r.batch == last.batch || last.appendedAt.Sub(r.appendedAt) < span-time.Hour
}

// withoutActive takes compaction out of the causes for r, if the record that decides about it is in the active segment. That is
// the next one of its key, or a tombstone itself.
func (m *model) withoutActive(t *topic, r *item, causes []cause) []cause {
	decider := r
	if !r.isTombstone && r.replacedBy != nil {
		decider = r.replacedBy
	}
	if m.isActive(t, decider) {
		return filter(causes, func(c cause) bool { return !isCompaction(c) })
	}
	return causes
}

// sparedBySegments returns those causes for the deletion of r that Kafka's settings leave.
func (m *model) sparedBySegments(t *topic, r *item, causes []cause) []cause {
	return m.withoutActive(t, r, m.withoutCompressed(t, r, causes))
}

// dropSegmentDeadlines removes the deadlines for r that Kafka's settings lift.
func (m *model) dropSegmentDeadlines(t *topic, r *item, due deadlines) {
	if m.countsPacked(t) {
		delete(due, topicSize)
	}
	if m.mayBeActive(t, r.deletedBy) {
		delete(due, keyDeleted)
	}
	if m.mayBeActive(t, r.replacedBy) {
		delete(due, replaced)
	}
	if m.mayBeActive(t, t.records[t.next()-1]) { // its expiry may need a pass beyond it
		delete(due, tombstoneAge)
	}
}
