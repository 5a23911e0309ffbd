package salvage

import (
	"slices"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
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

// transactions is what a salvage knows beside the open ranges.
type transactions struct {
	lastLost    uint64           // the newest lost entry
	lastUnknown uint64           // the newest lost entry with records in a partition that has transactions
	unknown     []AbortedRecords // the parts of lost entries
}

// noteLostPart follows the append of a lost entry's part to t, which may be nil.
func (s *State) noteLostPart(t *machine.Topic, a *commitlog.Applied) {
	if t == nil || a.Len == 0 {
		return
	}
	// Another lost entry may have enrolled the partition, which only a later part would show.
	s.transactions.unknown = append(s.transactions.unknown, AbortedRecords{manifest.Range{From: t.Next - record.Offset(a.Count), To: t.Next}, t.ID})
	if t.Transactions.IsUsed {
		s.transactions.lastUnknown = s.m.Applied
	}
}

// applyCall carries out a call, which may be nil. It returns accepted without the call's outcome.
func (s *State) applyCall(b *entry.Batch, accepted []commitlog.Applied) ([]commitlog.Applied, error) {
	if b.Call == nil {
		return accepted, nil
	}
	for _, name := range b.Call.Partitions {
		if t, ok := s.m.Topic(name); ok && t.TakesTransactions() {
			s.edit.Topic(t.ID).Transactions.IsUsed = true
		}
	}
	if len(accepted) == 0 || accepted[0].Link.Topic != record.OutcomesTopicID || accepted[0].Pos != b.OutcomePos() {
		return accepted, nil
	}
	_, err := s.append(&accepted[0], &record.Part{Records: b.Call.Outcome}, record.Transaction{})
	return accepted[1:], err
}

// applyOutcome passes an accepted outcome. Its records are nil if they are corrupt, and the transaction then stays open.
func (s *State) applyOutcome(a *commitlog.Applied, records []byte) {
	s.needFormat(entry.Format5)
	s.edit.AppendOutcome(a)
	o, err := entry.DecodeOutcome(records)
	if err != nil || o.IsCommit && s.spansUnknown(o.Transaction) {
		return
	}
	s.edit.EndTransaction(o.Transaction, o.IsCommit)
	for _, k := range o.Offsets {
		// The next snapshot moves the cursors of a copy.
		if t, ok := s.m.Topic(k.Topic); ok && !t.IsCopy() {
			s.edit.SetOffset(&t, k.Group, min(k.Offset, int64(t.Next)))
		}
	}
}

// spansUnknown reports whether a transaction that ends now may have had records in a lost entry.
func (s *State) spansUnknown(name record.Transaction) bool {
	lost := s.transactions.lastUnknown
	// The number of a copied transaction is an index in its source.
	isCopied := slices.ContainsFunc(s.edit.PartitionsOf(name), func(id uint64) bool { return s.edit.Topic(id).IsCopy() })
	return lost != 0 && (name.Opened <= lost || isCopied)
}

// finishTransactions aborts what is open or unknown, and sets Aborted.
func (s *State) finishTransactions() {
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
		s.edit.AbortOpen(t.ID)
	}
	for _, r := range s.transactions.unknown {
		if t, _ := m.TopicByID(r.Topic); t.Transactions.IsUsed {
			s.edit.Abort(r.Topic, r.Range)
			s.Aborted = append(s.Aborted, r)
		}
	}
}
