package salvage

import (
	"cmp"
	"fmt"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/commitlog"
)

// applyBatches carries out what the offset index has of a data entry.
func (s *State) applyBatches(data []byte, accepted []commitlog.Applied) error {
	var failed error
	err := entry.Batches(data, func(b *entry.Batch) {
		if b.NeedsTables() || !b.Legacy && !s.m.HasTopics() {
			s.needFormat(entry.FormatTables)
		}
		s.needFormat(b.NeededFormat())
		s.applyCommit(b.Offsets)
		if failed == nil {
			accepted, failed = s.applyCall(b, accepted)
		}
		for _, mark := range b.Marks {
			s.applyMark(mark, mark.Action == record.Lease, 0) // only a leader writes a lease
		}
		for from, group := range record.Groups(b.Parts) {
			for i := from; i < from+len(group) && failed == nil; i++ {
				accepted, failed = s.applyPart(b, from, i, accepted)
			}
		}
		if failed == nil {
			accepted, failed = s.applyEchoes(b, accepted)
		}
	})
	if err == nil && len(accepted) > 0 {
		err = fmt.Errorf("the offset index has position %d in it, but the entry has no such batch", accepted[0].FirstOffset)
	}
	return cmp.Or(failed, err)
}

// applyPart carries out those pieces of part i that lead accepted, and returns the rest of that. The part's group begins at from.
func (s *State) applyPart(b *entry.Batch, from, i int, accepted []commitlog.Applied) ([]commitlog.Applied, error) {
	position := s.m.Next
	var offsets []record.Offset
	for at, piece := range b.Parts[i].Pieces {
		if len(accepted) == 0 || accepted[0].Pos != b.PartPos[i]+at {
			// A part that has lost pieces keeps no request id, so that a retry appends its records.
			return accepted, nil
		}
		if err := s.applyPiece(b, from, i, &piece, &accepted[0]); err != nil {
			return nil, err
		}
		offsets = append(offsets, record.Offset(accepted[0].Link.Offset))
		accepted = accepted[1:]
	}
	if b.Parts[i].IsSpread() {
		s.edit.FinishSpread(b, from, i, position, offsets)
	}
	return accepted, nil
}

// applyPiece carries out p, an accepted piece of part i.
func (s *State) applyPiece(b *entry.Batch, from, i int, p *record.Part, a *commitlog.Applied) error {
	s.names[a.Link.Topic] = p.Topic
	t, err := s.append(a, p, b.Transaction(from))
	if t == nil {
		return err
	}
	first := t.Next - record.Offset(p.Count)
	if !b.Copied && !b.IsHole() && !p.IsExempt {
		s.inferAppendOnly(t, p.HasWriter, first)
	}
	s.edit.FinishPiece(t, b, from, i, p)
	if !b.Copied && p.Done != nil {
		s.applyDone(*p.Done, b.Timestamp, first)
	}
	return nil
}

// applyEchoes carries out those copied tombstones of a batch that lead accepted, and returns the rest of that.
func (s *State) applyEchoes(b *entry.Batch, accepted []commitlog.Applied) ([]commitlog.Applied, error) {
	for _, e := range b.Echoes {
		if len(accepted) == 0 || accepted[0].Pos != e.Pos {
			continue
		}
		p := b.PartOf(&e)
		s.names[accepted[0].Link.Topic] = p.Topic
		if _, err := s.append(&accepted[0], p, record.Transaction{}); err != nil {
			return nil, err
		}
		accepted = accepted[1:]
	}
	return accepted, nil
}

// append gives a part the position and offset that the index has. name is its transaction, if it has one. It
// returns the topic for changes, or nil for an outcome and until topics are enabled.
func (s *State) append(a *commitlog.Applied, p *record.Part, name record.Transaction) (*machine.Topic, error) {
	m := s.m
	if a.FirstOffset != uint64(m.Next) {
		// Going on would give all later records other positions than they were acknowledged with.
		return nil, fmt.Errorf("the offset index has position %d where %d must come next", a.FirstOffset, m.Next)
	}
	id := a.Link.Topic
	if id != 0 && !m.HasTopics() {
		s.needFormat(entry.FormatTables)
	}
	m.Bytes += uint64(a.Len)
	switch {
	case id == 0:
		m.Next += record.Position(a.Count)
		return nil, nil
	case id == record.OutcomesTopicID:
		s.applyOutcome(a, p.Records)
		return nil, nil
	case record.IsLarge(int(a.Len)), a.Decoded != 0:
		s.needFormat(entry.Format5)
	}
	if t := s.topicWithID(id); a.Link.Offset < uint64(t.Next) {
		return nil, fmt.Errorf("the offset index has offset %d of topic %q, where %d must come next", a.Link.Offset, t.Name, t.Next)
	}
	s.edit.StartAt(id, record.Offset(a.Link.Offset))
	t := s.edit.Topic(id)
	t.Transactions.IsUsed = t.Transactions.IsUsed || name != record.Transaction{} || p.CopiedFrom != nil
	isCompacted := a.Len == 0 && !t.CanSkip(a.Count) && !t.Transactions.IsUsed
	if isCompacted || p.If != nil || record.TombstoneEnd(p.Records) > 0 {
		s.needKeys(id, record.KeysHistory)
	}
	s.edit.Append(*a, p, name)
	return s.edit.Topic(id), nil
}
