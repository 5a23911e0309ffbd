package machine

import (
	"math"

	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/wire/record"
)

// This file lets a tombstone end the pinned jobs of its key (K3).

// CoversPins reports whether key files and compaction cover pinned records. They do from format 4 on.
func (k *Keys) CoversPins() bool { return k.PinsSince > 0 }

// adoptPins is the keys' part of the switch to format 4.
func (m *Machine) adoptPins() {
	for _, id := range m.topics.idsWithKeys() {
		t := m.topics.byID.Edit(id)
		k := &t.Keys
		if !t.HasPins() {
			// Only records above the present floor can become pinned, and the key files have all of those.
			k.PinsSince = k.Since
			continue
		}
		k.PinsSince = m.Applied
		// Earlier passes have spared the pinned records. So another is due, and no tombstone may expire before it ends.
		k.PassedAt = 0
		k.Aging, k.AgingSince = 0, 0
	}
}

// PinFloor returns a position at or below all of the topic's pinned and readable records. It never falls.
func (t *Topic) PinFloor() record.Position {
	if t.HasPins() {
		return min(t.Pins.Floor, t.Floor)
	}
	return t.Floor
}

// CompactionFloor returns the position from which key files and compaction cover the topic.
func (t *Topic) CompactionFloor() record.Position {
	if !t.Keys.CoversPins() {
		return t.Floor
	}
	return t.PinFloor()
}

// appliedEnd returns the offset below which this cluster has applied the tombstones to pinned records. Before the first pass,
// the clean offset may come from format 3 or from another cluster.
func (k *Keys) appliedEnd() record.Offset {
	if k.PassedAt == 0 {
		return 0
	}
	return k.Clean
}

// TombstoneLimit returns the offset up to which retention may raise the floor from lowest, without deleting a tombstone that
// has yet to end a job. The state lacks the offsets of single tombstones, so any record that no pass has seen may be one.
func (t *Topic) TombstoneLimit(queues jobs.Tables, lowest record.Offset) record.Offset {
	if !t.Keys.CoversPins() {
		return math.MaxUint64
	}
	from := lowest
	if t.HasPins() {
		from = t.Pins.From
	}
	for firstJob := range queues.Ranges(from, t.Keys.TombstoneEnd, jobs.Finished) {
		// A tombstone ends only earlier jobs. So the floor may pin the first, which AwaitsPass then sees.
		if limit := max(lowest, firstJob+1, t.Keys.appliedEnd()); limit < t.Keys.TombstoneEnd {
			return limit
		}
		break
	}
	return math.MaxUint64
}

// AwaitsPass reports whether the floor has reached TombstoneLimit, so that only compaction lets retention go on.
func (t *Topic) AwaitsPass() bool {
	hasIndexedPins := t.Keys.CoversPins() && t.HasPins() && !t.Pins.IsFilling
	return hasIndexedPins && t.Keys.appliedEnd() <= t.Pins.To && t.Pins.To < t.Keys.TombstoneEnd
}
