package machine

import (
	"slices"

	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/entry"
)

// copyOutcome ends a transaction of a mirror's source in the copies, and moves their cursors. Repeating it is harmless: it finds
// no open records then, and the cursors go by the rules of copyDone.
func (m *Machine) copyOutcome(b *entry.Batch, result *Result) Verdict {
	s := m.topics
	l, link := s.linkTo(entry.PackUUID(b.Call.Source))
	if l.State != entry.Follow {
		return NotFollowing
	}
	o, _ := entry.DecodeOutcome(b.Call.Outcome) // TransactionCall.Check has accepted it
	partitions := slices.DeleteFunc(s.transactions.ranges.partitionsOf(o.Transaction), func(id uint64) bool {
		t := s.byID.Get(id)
		return !t.isCopyOf(link, t.Origin.ID)
	})
	if len(partitions) == 0 {
		// The outputs are not in this cluster, or are decided already. The cursors come with the next snapshot.
		return Accepted
	}
	m.decideRecords(b, &o, partitions, result)
	if len(o.Offsets) > 0 {
		m.copyOffsets(link, b.Call.SourceIndex, o.Offsets, result)
	}
	return Accepted
}

// copyOffsets carries out the offsets of an outcome that has that index in the source.
func (m *Machine) copyOffsets(link int, sourceIndex uint64, offsets []entry.OutcomeOffset, result *Result) {
	s := m.topics
	l := s.links[link]
	if l.isLate(sourceIndex) { // a newer snapshot may have moved the cursors
		s.doubt(link)
		return
	}
	l.Reached = sourceIndex
	s.setLink(link, l)
	for _, o := range offsets {
		cursor := entry.CopiedConsumer{SourceID: o.SourceID}
		cursor.Consumer = record.Consumer{Topic: o.Topic, Name: o.Group}
		cursor.Next = record.Offset(max(o.Offset, 0))
		cursor.Committed = entry.Committed{IsCreator: true, IsLast: true}
		if c := s.consumers.Get(cursor.Consumer); c != nil {
			cursor.Clean = c.Clean
			cursor.Committed.IsCreator = c.Committed.IsCreator
		}
		if m.syncConsumer(link, &cursor, result) != Accepted {
			s.doubt(link)
		}
	}
}
