package machine

import (
	"cmp"
	"slices"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
)

// This file lets a restored partition stand in for the one that it replaces: for its offsets, its readers and its request ids.

// FormerIDs returns the ids of the partitions that restores have replaced by t, oldest first.
func (t *Topic) FormerIDs() []uint64 {
	if t.Past == nil {
		return nil
	}
	return t.Past.FormerIDs
}

// AnswersTo reports whether a reader may go on in t that has got the records of the partition with that id up to an offset.
// If the offset lies inside a gap, it has got records that a restore has undone. With keys it may keep a copy, which would
// then have values that t lacks. So it must begin again, as after a missed tombstone (K2).
func (t *Topic) AnswersTo(id uint64, offset record.Offset) bool {
	isInGap := offset > 0 && t.Gaps().Has(offset-1) && t.Gaps().Has(offset)
	hasWrongValues := isInGap && t.HasKeys()
	return id == t.ID || slices.Contains(t.FormerIDs(), id) && !hasWrongValues
}

// rememberEnd precedes the deletion of t by the entry at index.
func (s *topics) rememberEnd(t *Topic, index uint64) {
	// An aborted restore's copy has given out nothing, and must not displace what it was to replace.
	if s.Format < entry.Format6 || t.IsPartlyRestored(s.links) {
		return
	}
	if s.formerEnds.Get(t.Name) == nil {
		s.forgetOldEnds()
		s.formerEnds.Insert(formerEnd{name: t.Name})
	}
	e := s.formerEnds.Edit(t.Name)
	e.next = max(e.next, t.Next)
	e.ids = append(slices.Clip(t.FormerIDs()), t.ID)
	e.ids = e.ids[max(len(e.ids)-maxFormerIDs, 0):]
	e.index = index
}

// forgetOldEnds frees a tenth of a full table, so that the deletion of 1,000 partitions sorts it only once.
func (s *topics) forgetOldEnds() {
	if s.formerEnds.Len() < MaxFormerEnds {
		return
	}
	all := slices.SortedStableFunc(s.formerEnds.All, func(a, b *formerEnd) int { return cmp.Compare(a.index, b.index) })
	for _, e := range all[:MaxFormerEnds/10] {
		s.formerEnds.Delete(e.name)
	}
}

// succeed makes a promoted copy continue beyond all that was given out under its name. t is a row from Edit.
func (m *Machine) succeed(t *Topic, c *entry.MirrorChange, result *Result) {
	s := m.topics
	if t.Past != nil && t.Past.Coming != nil {
		t.editPast().Coming = nil
	}
	var former *formerEnd
	if c.Restore.IsSet {
		former = s.formerEnds.Get(t.Name)
	}
	isKnown := former != nil
	if c.Restore.IsOwn {
		// A topic that was created since may have had the name. The original's end may then be forgotten, or from before format 6.
		isKnown = isKnown && slices.Contains(former.ids, t.Origin.ID)
		ids := []uint64{t.Origin.ID}
		if isKnown {
			ids = former.ids
		}
		t.editPast().FormerIDs = ids
	}
	next := t.Next
	if former != nil {
		next = former.after(t.Next)
	}
	if !isKnown && c.JumpTo != 0 {
		next = max(next, record.AfterJump(t.Next, c.JumpTo))
	}
	m.skipTo(t, next, result)
	// Only the ends of its own predecessors can show that readers have got nothing else under this name.
	mayLackRecords := c.Restore.IsOwn || former != nil && former.next > 0
	if c.Restore.IsOwn && isKnown {
		mayLackRecords = s.hasLostRecords(s.byID.Get(t.ID), former)
	}
	if mayLackRecords && t.HasKeys() {
		s.stopCursors(t.Name, result)
	}
}

// hasLostRecords reports whether the restored partition t lacks records of its predecessor. Partition 0 also stands for those
// that the topic has lost altogether.
func (s *topics) hasLostRecords(t *Topic, former *formerEnd) bool {
	if former.next > 0 && t.Gaps().Has(former.next-1) && t.Gaps().Has(former.next) {
		return true
	}
	if isPartition(t.Name) {
		return false
	}
	dropped := s.formerEnds.Get(record.RowName(t.Name, t.Config.PartitionCount()))
	return dropped != nil && dropped.index == former.index
}

// stopCursors is AnswersTo for the cursors of a partition with keys. They are back at the offsets of the backup, and nothing tells how
// far each has read since. Kafka's protocol has no such error, and a redrive keeps no copy.
func (s *topics) stopCursors(partition string, result *Result) {
	for _, c := range slices.Collect(s.consumersOf(partition)) {
		if !c.Queue && !c.Committed.IsLast && !c.IsRedrive() {
			c = s.consumers.Edit(c.Consumer)
			c.IsUndone = true
			result.touch(c)
		}
	}
}

// after returns where a successor continues whose records end at next. A gap ends one past the former end, so that a reader at that
// end stands inside it, and differs from one that has passed it.
func (e *formerEnd) after(next record.Offset) record.Offset {
	if e.next <= next {
		return next
	}
	return e.next + 1
}

// belongsToRestored reports whether the name is that of a partition or of dead letters of a restored topic, whose backup may have
// lacked them.
func (s *topics) belongsToRestored(name string) bool {
	first := s.byName(erasedName(name))
	return first != nil && first.Origin.Promoted && s.links[first.Origin.Link].IsRestore
}

// findInFormer is findPart for the request ids of the partitions that t has replaced. An id holds only if t has its records.
func (m *Machine) findInFormer(t *Topic, group []record.Part, i int, digest uint32) (_ PartOutcome, known bool) {
	for _, former := range slices.Backward(t.FormerIDs()) {
		id := requestIDIn(&Topic{ID: former, Name: t.Name}, group, i)
		o, known := m.findID(t, id, group, i, digest)
		switch {
		case !known:
		case o.Spread != nil && o.Spread.Offsets == nil: // its position says nothing in t
			if partition, offset, ok := m.findFirstPiece(id); ok && m.topics.byName(record.RowName(t.Name, partition)).isBack(offset, 1) {
				o.Offset = offset
				o.Spread.IsRestored = true
				return o, true
			}
		case m.topics.hasRestored(t, &group[i], o):
			return o, true
		}
	}
	return PartOutcome{}, false
}

// hasRestored reports whether a restore has certainly brought back the records of p, which o locates in a predecessor of t.
func (s *topics) hasRestored(t *Topic, p *record.Part, o PartOutcome) bool {
	if o.Spread != nil && o.Spread.Partitions > 1 {
		if !p.IsSpread() || p.Spread.Partitions != o.Spread.Partitions { // only p tells the partition of its one piece
			return false
		}
		for _, piece := range p.Pieces {
			t = s.byName(piece.Topic)
		}
	}
	return t.isBack(o.Offset, p.Count)
}

// isBack reports whether the restore of t, which may be nil, has brought back count offsets from first on.
func (t *Topic) isBack(first record.Offset, count uint32) bool {
	end := first + record.Offset(count)
	return t != nil && end <= t.Origin.Until && t.Gaps().Within(first, end) == nil
}

// renewRestoredGroups follows the promotion of a restore. The returning offsets of a group would otherwise expire by the time
// that the group has been idle without them.
func (m *Machine) renewRestoredGroups(topic string, result *Result) {
	s := m.topics
	restored := map[string]bool{}
	for _, name := range entry.WithLetters(topic) {
		for _, t := range s.rowsOf(name) {
			for c := range s.consumersOf(t.Name) {
				restored[c.Name] = restored[c.Name] || !c.Queue
			}
		}
	}
	for _, g := range slices.Collect(m.Groups) {
		if restored[g.Name] {
			g.ActiveAt = 0
			s.groups.put(g, result)
		}
	}
}
