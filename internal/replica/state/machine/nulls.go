package machine

import (
	"math"
	"slices"
	"strings"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/wire/record"
)

// This file has two rules of Kafka's compacted topics. From format 5 on, they hold for a topic that keeps only the newest
// record of each key:
//
//   - A record with a key and a null value is a tombstone, unless it is in manifest.Nulls.Kept.
//   - A partition's last record stays, even if it is an expired tombstone.

// noteNulls precedes the append of a part to a topic with keys. It returns the part's records as readers will see them.
func (m *Machine) noteNulls(t *Topic, p *record.Part) []byte {
	if m.Format() < entry.Format5 || t.hasLetterName() || !manifest.HasNullValue(p.Records) {
		return p.Records
	}
	k := &t.Keys
	k.NullValueEnd = t.Next + record.Offset(p.Count)
	// A copy learns of new settings later than of new records. Its source may have a history by now, which a tombstone
	// would delete.
	if t.Config.Keys != record.KeysNewest || t.IsCopy() {
		return p.Records
	}
	k.Nulls.End = k.NullValueEnd // the earlier null values are tombstones already, so no index gets outdated
	shown := record.Batch{First: t.Next, Count: p.Count, Records: p.Records}
	t.Visibility(&noFiles).Show(&shown)
	return shown.Records
}

// hasLetterName reports whether t may have dead letters. The letter of a job with a null value must not become a tombstone,
// or no redrive could send it back.
func (t *Topic) hasLetterName() bool { return strings.HasSuffix(t.Name, record.DeadSuffix) }

// assumeNulls notes that any record of t may have a null value, since noteNulls has seen none of them.
func (t *Topic) assumeNulls() {
	if (t.HasRecords() || t.HasPins()) && !t.hasLetterName() {
		t.Keys.NullValueEnd = t.Next
	}
}

// makeTombstones turns the existing null values of t below end into tombstones. manifest.Compaction explains minHorizon.
func (m *Machine) makeTombstones(t *Topic, end, minHorizon record.Offset) {
	k := &t.Keys
	end = min(end, k.NullValueEnd)
	if end <= max(k.Nulls.End, k.Nulls.Kept.To) {
		return
	}
	m.topics.Changes++
	k.Nulls = manifest.Nulls{End: end, Kept: k.Nulls.Kept, Since: m.Applied, From: k.Nulls.End}
	k.TombstoneEnd = max(k.TombstoneEnd, k.Nulls.End)
	k.MinHorizon = max(k.MinHorizon, minHorizon)
	// Readers get the whole tombstone_age for the new tombstones. So a pass is due, and the age begins when that ends.
	k.PassedAt = 0
	k.Aging, k.AgingSince = 0, 0
	k.AwaitsRecord = false
}

// beginNewest precedes the change that makes t keep only the newest record of each key.
func (m *Machine) beginNewest(t *Topic) {
	// With a history, the null values below the clean offset have deleted nothing. So a reader that holds this clean offset
	// may have an older value, and only a horizon above it tells that reader of a missed tombstone (K2).
	m.makeTombstones(t, t.Next, t.Keys.Clean+1)
}

// catchUpNulls makes tombstones of the null values that a topic has taken as values although it keeps only the newest record
// of each key: in an older format, or as a copy.
func (m *Machine) catchUpNulls(t *Topic) {
	if t.Config.Keys == record.KeysNewest {
		// They have replaced their keys' older records like any value, so the clean offsets of readers still hold.
		m.makeTombstones(t, t.Next, t.Keys.Horizon+1)
	}
}

// inheritTombstones gives a copy the tombstones of its source. The settings alone do not tell them, since a mirror may miss
// the whole time in which the source has kept only the newest records.
//
// Offsets that the copy has yet to reach wait for a later binding. After a promotion, they would belong to other records.
func (m *Machine) inheritTombstones(t *Topic, source entry.SourceTombstones) {
	k := &t.Keys
	end := min(source.NullsEnd, t.Next)
	m.makeTombstones(t, end, k.Clean+1)
	k.Nulls.End = max(k.Nulls.End, end) // even without null values, or the mirror would repeat the binding for ever
	// The copy and its cursors have clean offsets from the source, which may precede the new tombstones there (K2).
	k.MinHorizon = max(k.MinHorizon, source.MinHorizon)
	if source.ErasedEnd <= t.Next {
		k.ErasedEnd = max(k.ErasedEnd, source.ErasedEnd)
	}
}

// adoptNulls is the keys' part of the switch from format 4 or lower. An operator has confirmed a switch to format 5, which deletes
// the keys whose newest value is null. A switch straight to a later format is a migration that nobody has confirmed, and keeps them.
func (m *Machine) adoptNulls(format int) {
	for _, id := range m.topics.idsWithKeys() {
		t := m.topics.byID.Edit(id)
		t.Keys.ErasedEnd = t.Keys.Due // an older format does not tell an erasure from a forced compaction
		t.assumeNulls()
		if format == entry.Format5 {
			m.catchUpNulls(t)
		} else if t.Config.Keys == record.KeysNewest {
			m.keepNulls(t, t.Keys.NullValueEnd)
		}
	}
}

// keepNulls makes the null values of t below end stay values, unless they are tombstones already. Nulls.CanKeep must hold.
func (m *Machine) keepNulls(t *Topic, end record.Offset) {
	n := &t.Keys.Nulls
	if end <= max(n.End, n.Kept.To) {
		return
	}
	if n.Kept == (manifest.Range{}) {
		n.Kept.From = n.End
	}
	n.Kept.To = end
	m.topics.Changes++
}

// keepImportedNulls returns the verdict on an import's entry, and carries it out.
func (m *Machine) keepImportedNulls(k *entry.KeptNulls) Verdict {
	t := m.topics.byName(k.Topic)
	switch {
	case t == nil:
		return NotFound
	case !t.Keys.Nulls.CanKeep(k.End):
		return Conflict
	}
	m.keepNulls(m.topics.byID.Edit(t.ID), k.End)
	return Accepted
}

// promoteNulls follows the promotion of a copy. The offsets that it has not reached will hold this cluster's own records, whose
// null values are tombstones.
func (m *Machine) promoteNulls(t *Topic) {
	kept := &t.Keys.Nulls.Kept
	kept.To = min(kept.To, t.Next)
	if kept.To <= kept.From {
		*kept = manifest.Range{}
	}
	m.catchUpNulls(t)
}

// KeepsNulls reports whether t may have null values that stay values whatever its settings are. A backup must say so, since the
// import of a release without format 6 would delete their keys.
func (t *Topic) KeepsNulls() bool { return t.Keys.Nulls.Kept != manifest.Range{} }

// overlapsOlderErasure reports whether e overlaps an erasure from before null values last became tombstones. Joining the two
// would give both the newer index, and turn the placeholder of a null value into a tombstone that no index lists.
func (s *topics) overlapsOlderErasure(t *Topic, e *manifest.Erase) bool {
	isOlder := func(x manifest.Erasure) bool { return x.Index < t.Keys.Nulls.Since }
	return slices.ContainsFunc(e.Ranges, func(r manifest.Range) bool {
		return slices.ContainsFunc(s.packs.Erasures.In(t.ID, r.From, r.To), isOlder)
	})
}

// noteErasedEnd lets the record before end expire although it is the last of t.
func (m *Machine) noteErasedEnd(t *Topic, end record.Offset) {
	if m.Format() >= entry.Format5 {
		t.Keys.ErasedEnd = end
	}
}

// HorizonLimit returns the offset from which the tombstones of t stay although they have expired. That is the last offset if
// it has a tombstone, because Kafka's applications load a compacted topic by reading until they have that offset.
//
// There is no limit if that tombstone is erased, or stems from an erasure. It holds the erased key, which must leave the disks.
func (t *Topic) HorizonLimit() record.Offset {
	endsWithTombstone := t.Next > 0 && t.Keys.TombstoneEnd == t.Next
	if t.Config.Keys == record.KeysNewest && endsWithTombstone && t.Keys.ErasedEnd < t.Next {
		return t.Next - 1
	}
	return math.MaxUint64
}

// EndsWithErasedKey reports whether only an erasure lets the last record of t expire. A backup must say so, or the restored
// topic would keep that key.
func (t *Topic) EndsWithErasedKey() bool {
	endsWithTombstone := t.Next > 0 && t.Keys.TombstoneEnd == t.Next
	return endsWithTombstone && t.Config.Keys == record.KeysNewest && t.Keys.ErasedEnd == t.Next
}

// TombstonesAwaitRecord reports whether no tombstone of t can expire before a further append, because no horizon could reach
// MinHorizon.
func (t *Topic) TombstonesAwaitRecord() bool {
	highest := max(t.Keys.Horizon, min(t.Next, t.HorizonLimit()))
	return highest < t.Keys.MinHorizon
}
