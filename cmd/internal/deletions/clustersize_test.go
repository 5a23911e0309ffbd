package deletions

import "strings"

// This file has the rule of the cluster's size in docs/guides/topics.md: "the largest ones lose their oldest records, down
// to a common level". A topic counts as one, however many partitions it has.

// mayExceed reports whether the cluster's size can cost t the record r.
//
// If r goes, the common level lies below the size that its topic has with r. So the topics must exceed the cluster's size when
// each keeps that much. A topic may keep more than the level in two ways: the cluster's newest records are spared up to half
// of the size, and dead letters up to a quarter.
func (m *model) mayExceed(t *topic, r *item, size int64) bool {
	bytes := map[string]int64{}
	for _, other := range m.topics {
		if other.base() == t.base() || !isExempt(other.config) {
			bytes[other.base()] += other.maxBytes(0)
		}
	}
	level := min(m.maxBytesFrom(t, r), bytes[t.base()])
	var levelled, above, lettersAbove int64
	for name, n := range bytes {
		levelled += min(n, level)
		above += n - min(n, level)
		if strings.HasSuffix(name, ".dead") {
			lettersAbove += n - min(n, level)
		}
	}
	spared := min(above, size/2+min(lettersAbove, size/4))
	return levelled+spared > size
}

// maxBytesFrom returns an upper bound of the size of r and of the later records, in all partitions of its topic. Packed records
// go in chunks, so each partition adds one. A chunk of up to twice the usual size may go whole.
func (m *model) maxBytesFrom(t *topic, r *item) int64 {
	sum := t.maxBytes(r.offset) + 2*chunkBytes
	for _, other := range m.siblingsOf(t) {
		older := filter(other.records, func(o *item) bool { return o.step > 0 && o.step < r.step })
		sum += other.maxBytes(uint64(len(older))) + 2*chunkBytes
	}
	return sum
}

// minBytesAfter returns a lower bound of the disk space of the records that follow the chunk of r, in all partitions of its topic.
// A chunk goes only when its newest record is due, so the other partitions count only if r's has nothing newer.
func (m *model) minBytesAfter(t *topic, r *item) (sum int64) {
	for _, later := range t.batchesAfter(r) {
		sum += int64(minStoredBytes(later.value))
	}
	last := t.records[t.next()-1]
	for _, other := range m.siblingsOf(t) {
		for _, later := range other.readable() {
			if later.step > last.step && !later.isErased {
				sum += int64(minStoredBytes(later.value))
			}
		}
	}
	return sum
}
