package machine

import (
	"slices"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/commitlog"
)

// A salvage follows no transactional ids. Each accepted part names its transaction, and the offset index shows which outcomes
// were accepted. What is still open at the end is aborted.
//
// The parts of a lost entry may be intact, but their transactions are unknown. Those may have been aborted, so the parts must
// be hidden. They may also have been committed, so each transaction that spans the entry is aborted with them (T7).

// AbortedRecords are records that a salvage has aborted, although they may have been committed.
type AbortedRecords struct {
	manifest.Range
	Topic uint64
}

// salvagedTransactions is what a salvage knows beside the open ranges.
type salvagedTransactions struct {
	lastLost    uint64           // the newest lost entry
	lastUnknown uint64           // the newest lost entry with records in a partition that has transactions
	unknown     []AbortedRecords // the parts of lost entries
}

// noteLostPart follows the append of a lost entry's part to t, which may be nil.
func (s *Salvage) noteLostPart(t *Topic, a *commitlog.Applied) {
	if t == nil || a.Len == 0 {
		return
	}
	// Another lost entry may have enrolled the partition, which only a later part would show.
	s.transactions.unknown = append(s.transactions.unknown, AbortedRecords{manifest.Range{From: t.Next - record.Offset(a.Count), To: t.Next}, t.ID})
	if t.Transactions.IsUsed {
		s.transactions.lastUnknown = s.m.Applied
	}
}

// notePart precedes the append of an accepted part of a group to t, which is a row from Edit. name is the group's transaction.
func (s *Salvage) notePart(t *Topic, p *record.Part, name record.Transaction) {
	isInTransaction := name != record.Transaction{}
	t.Transactions.IsUsed = t.Transactions.IsUsed || isInTransaction || p.CopiedFrom != nil
	if isInTransaction && len(p.Records) > 0 {
		s.m.openRecords(t, name, p.Count, 0)
	}
}

// applyCall carries out a call, which may be nil. It returns accepted without the call's outcome.
func (s *Salvage) applyCall(b *entry.Batch, accepted []commitlog.Applied) ([]commitlog.Applied, error) {
	if b.Call == nil {
		return accepted, nil
	}
	for _, name := range b.Call.Partitions {
		if t := s.m.topics.byName(name); t != nil && t.TakesTransactions() {
			s.m.topics.useTransactions(t.ID, new(Result))
		}
	}
	if len(accepted) == 0 || accepted[0].Link.Topic != record.OutcomesTopicID || accepted[0].Pos != b.OutcomePos() {
		return accepted, nil
	}
	_, err := s.append(&accepted[0], &record.Part{Records: b.Call.Outcome}, record.Transaction{})
	return accepted[1:], err
}

// applyOutcome passes an accepted outcome. Its records are nil if they are corrupt, and the transaction then stays open.
func (s *Salvage) applyOutcome(a *commitlog.Applied, records []byte) {
	m := s.m
	s.needFormat(entry.Format5)
	m.passOutcome(int(a.Len), a.Timestamp)
	o, err := entry.DecodeOutcome(records)
	if err != nil || o.IsCommit && s.spansUnknown(o.Transaction) {
		return
	}
	for _, id := range m.topics.transactions.ranges.partitionsOf(o.Transaction) {
		m.decideRanges(m.topics.byID.Edit(id), o.Transaction, o.IsCommit)
	}
	for _, k := range o.Offsets {
		// The next snapshot moves the cursors of a copy.
		if t := m.topics.byName(k.Topic); t != nil && !t.IsCopy() {
			m.setOffset(t, k.Group, 0, &entry.GroupOffset{Offset: min(k.Offset, int64(t.Next))}, new(Result))
		}
	}
}

// spansUnknown reports whether a transaction that ends now may have had records in a lost entry.
func (s *Salvage) spansUnknown(name record.Transaction) bool {
	lost := s.transactions.lastUnknown
	// The number of a copied transaction is an index in its source.
	isCopied := len(s.m.topics.ownPartitionsOf(name)) < len(s.m.topics.transactions.ranges.partitionsOf(name))
	return lost != 0 && (name.Opened <= lost || isCopied)
}

// finishTransactions aborts what is open or unknown, and sets Aborted.
func (s *Salvage) finishTransactions() {
	m := s.m
	if m.Format() < entry.Format5 {
		return
	}
	for _, t := range slices.Collect(m.Topics()) {
		for r := range t.Transactions.Open.From(0) {
			if s.transactions.lastLost != 0 { // otherwise it was never committed, and so is no loss
				s.Aborted = append(s.Aborted, AbortedRecords{r.Range, t.ID})
			}
		}
		m.abortAllIn(t.ID)
	}
	for _, r := range s.transactions.unknown {
		if m.topics.byID.Get(r.Topic).hasTransactions() {
			m.topics.addAborted(manifest.AbortedRange{Range: r.Range, Topic: r.Topic, Index: m.Applied})
			s.Aborted = append(s.Aborted, r)
		}
	}
	m.forgetTransactions()
}
