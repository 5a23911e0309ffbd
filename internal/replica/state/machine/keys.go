package machine

import (
	"cmp"
	"slices"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/state/row"
	"github.com/logd-io/logd/internal/wire/record"
)

// Keys is the state of a topic's keys, apart from the index.
type Keys struct {
	manifest.Compaction
	Since        uint64        // the index of the entry that gave the topic keys; 0: it has none
	PinsSince    uint64        // runs that were planned from this index on have the rows of pinned records; 0 in format 3
	TombstoneEnd record.Offset // the offset after its newest tombstone
	Due          record.Offset // an erasure asks for compaction up to here
	Partition    PartitionKeys

	// The following are zero before format 5.
	Nulls        manifest.Nulls
	NullValueEnd record.Offset // no record from here on was appended with a key and a null value
	ErasedEnd    record.Offset // the offset after a record that was erased while it was the last, or after an erasure's tombstone
	Expiry       Expiry
}

func (k *Keys) fields(c *row.Codec) {
	k.Fields(c)
	row.Int(c, 20, &k.Since)
	row.Int(c, 21, &k.TombstoneEnd)
	row.Int(c, 22, &k.Due)
	row.Int(c, 23, &k.PinsSince)
	row.Message(c, 24, &k.Partition, (*PartitionKeys).fields)
	row.Message(c, 25, &k.Nulls, (*manifest.Nulls).Fields)
	row.Int(c, 26, &k.NullValueEnd)
	row.Int(c, 27, &k.ErasedEnd)
	row.Message(c, 31, &k.Expiry, (*Expiry).fields)
}

// IsCleanTo reports whether a pass in the topic's current mode has reached an offset.
func (k *Keys) IsCleanTo(offset record.Offset) bool {
	return offset == 0 || k.Clean > offset || k.Clean == offset && k.PassedAt != 0
}

// HasKeys reports whether t, which may be nil, has keys.
func (t *Topic) HasKeys() bool { return t != nil && t.Config.Keys != record.NoKeys }

// noteFloor precedes a rise of the floor to a known offset. That may lie in a hole, where no pack tells it.
func (t *Topic) noteFloor(to entry.Boundary) {
	t.noteTrim(to.Offset)
	if floor := min(to.Position, t.PositionAfter); t.HasKeys() && floor > t.Floor {
		t.Keys.Floor = floor
		t.Keys.Lowest = max(t.Keys.Lowest, to.Offset)
	}
}

// noteKeys notes a part that is about to be appended to t.
func (m *Machine) noteKeys(t *Topic, p *record.Part) {
	if !t.HasKeys() {
		return
	}
	records := m.noteNulls(t, p)
	m.written.note(t, record.Batch{First: t.Next, Position: m.Next, Records: records})
	t.noteStrays(p.Records, m.Next+record.Position(p.Count))
	if n := record.TombstoneEnd(records); n > 0 {
		t.Keys.TombstoneEnd = t.Next + record.Offset(n)
		if p.IsExempt { // only an erasure appends such a tombstone
			m.noteErasedEnd(t, t.Keys.TombstoneEnd)
		}
	}
}

// setKeyMode prepares t for a configuration. A topic never loses its keys, since its tombstones and holes remain.
func (m *Machine) setKeyMode(t *Topic, c *record.TopicConfig) {
	c.Keys = cmp.Or(c.Keys, t.Config.Keys)
	if c.Keys == t.Config.Keys {
		return
	}
	t.Keys.Since = cmp.Or(t.Keys.Since, m.Applied)
	t.Keys.PassedAt = 0
	if m.Format() >= entry.FormatExtended {
		t.Keys.PinsSince = cmp.Or(t.Keys.PinsSince, m.Applied)
	}
	if m.Format() >= entry.Format5 && !t.HasKeys() {
		t.assumeNulls()
	}
	if c.Keys == record.KeysNewest {
		m.beginNewest(t)
	}
}

// idsWithKeys returns the ids of the topics with keys, for a caller that edits them.
func (s *topics) idsWithKeys() (ids []uint64) {
	for t := range s.byID.All {
		if t.HasKeys() {
			ids = append(ids, t.ID)
		}
	}
	return ids
}

// canCompact reports whether the topics of a swap are as its leader saw them.
func (s *topics) canCompact(topics []manifest.Compacted) bool {
	return !slices.ContainsFunc(topics, func(c manifest.Compacted) bool {
		t := s.byID.Get(c.Topic)
		if t == nil {
			return false
		}
		// After a change from "newest" to "history", the swap would remove records that the topic now keeps.
		hasOtherMode := !t.HasKeys() || t.Config.Keys != c.Mode
		// A swap from before the switch to format 4 would claim a pass that has spared the pinned records. An import claims none.
		missesPins := t.Keys.CoversPins() && !c.CoversPins && c.PassedAt != 0
		// The swap would claim a pass that has taken the new tombstones for values, and would restore the former age.
		// A copy may also have got the MinHorizon of its source meanwhile.
		missesNulls := c.NullsSince != t.Keys.Nulls.Since || c.MinHorizon < t.Keys.MinHorizon
		// An open value may still be aborted, and must not have replaced a committed one by then (T6).
		replacesByOpen := c.Through > max(t.ReadEnd(), t.Keys.Through)
		return hasOtherMode || missesPins || missesNulls || !c.Follows(&t.Keys.Compaction, t.Next) || replacesByOpen
	})
}

// keepsOnlyNewest reports whether compaction would delete the named topic's jobs.
func (s *topics) keepsOnlyNewest(name string) bool {
	t := s.byName(name)
	return t != nil && t.Config.Keys == record.KeysNewest
}
