package machine

import (
	"slices"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
)

// copyTransaction precedes the append of a copied batch to the partition with that id. The records of a transaction are open in
// the copy too, until its outcome arrives. So a promotion at any moment finds whole transactions (T7).
func (m *Machine) copyTransaction(link int, id uint64, b *entry.Batch, result *Result) {
	s := m.topics
	p := &b.Parts[0]
	if p.CopiedFrom == nil {
		return
	}
	s.useTransactions(id, result)
	switch {
	case *p.CopiedFrom == record.Transaction{}: // no outcome will bring its offsets
		s.doubt(link)
	case !b.IsHole():
		// The source has bounded the open ranges, and a refusal would stop the copy.
		m.openRecords(s.byID.Edit(id), *p.CopiedFrom, p, 0)
	}
}

// copyOutcome ends a transaction of a mirror's source in the copies, and moves their cursors. Repeating it is harmless: it finds
// no open records then, and the cursors go by the rules of copyDone.
func (m *Machine) copyOutcome(b *entry.Batch, result *Result) Verdict {
	s := m.topics
	l, link := s.linkTo(entry.PackUUID(b.Call.Source))
	if l.State != entry.Follow {
		return NotFollowing
	}
	if m.isCopyCut { // the copies may lack a record of this transaction
		return Conflict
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
	if b.Call.SourceIndex == 0 { // the source has inferred the outcome, whose offsets it no longer has
		s.doubt(link)
	} else if len(o.Offsets) > 0 {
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
