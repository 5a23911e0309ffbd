package machine

import (
	"slices"
	"strings"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/wire/record"
)

// erase hides records, and finishes their jobs, so a dead letter in flight is refused. TooManyJobs means that rows may be
// left, and the leader must repeat the entry (M1).
func (m *Machine) erase(e *manifest.Erase, result *Result) Verdict {
	s := m.topics
	t := s.byID.Get(e.Topic)
	e.KeepsKeys = t.HasKeys()
	switch {
	case t == nil && (e.Ranges != nil || e.Keys != nil):
		return NotFound
	case e.Followed != 0 && (t == nil || !t.IsCopy()):
		// After a promotion, the source's offsets may name this cluster's own records.
		return NotFollowing
	case slices.ContainsFunc(e.Keys, func(k manifest.ErasedKey) bool { return k.Before > t.Next }):
		return NotDelivered // a copy would erase records that are appended later
	case e.Ranges == nil && (e.Followed != 0 || e.Keys != nil):
		s.noteForCopies(e)
		return Accepted
	case e.Ranges != nil && IsRestoring(s.links, t.Name):
		// The restore would bring the records back, or has yet to copy some of them.
		return Restoring
	case slices.ContainsFunc(e.Ranges, func(r manifest.Range) bool { return r.From >= r.To || r.To > t.Next }):
		// A range beyond the topic's end would hide records that are appended later.
		return NotDelivered
	case s.overlapsOlderErasure(t, e):
		return TooManyErasures
	}
	if !s.packs.Erase(e, m.Applied, m.Next) {
		return TooManyErasures
	}
	if t.HasKeys() {
		s.byID.Edit(t.ID).Keys.Due = t.Next
	}
	s.Changes++
	if record.CheckTopic(e.Searched) == nil {
		// A trim may have taken the records first. A restore would bring them back all the same.
		s.erased.note(e.Searched, e.Time)
	}
	if e.Ranges == nil {
		return Accepted
	}
	if s.Format >= entry.Format6 {
		s.rememberErasure(e)
		m.eraseErrorsOfLetters(t, result)
	}
	if e.Time != 0 {
		s.erased.note(t.Name, e.Time)
	}
	if t.HasKeys() && slices.ContainsFunc(e.Ranges, func(r manifest.Range) bool { return r.To == t.Next }) {
		m.noteErasedEnd(s.byID.Edit(t.ID), t.Next)
	}
	for _, name := range s.queues.of(t.Name) {
		if s.consumers.Get(name).JobRows == 0 {
			continue
		}
		c := s.consumers.Edit(name)
		for _, r := range e.Ranges {
			effect := c.Jobs.Erase(r.From, r.To, t.IsCopy(), rowBudget-m.rowsChanged)
			m.rowsChanged += effect.Dropped
			c.Skipped += effect.Skipped
			s.settleLetters(c, effect.Settled...)
		}
		s.noteJobs(c)
		result.touch(c)
	}
	if m.rowsChanged >= rowBudget {
		return TooManyJobs
	}
	if e.Followed != 0 {
		s.noteFollowed(t.ID, e.Followed)
	}
	return Accepted
}

// noteForCopies carries out an entry that erases nothing in this cluster.
func (s *topics) noteForCopies(e *manifest.Erase) {
	if e.Keys != nil {
		s.rememberErasure(e)
		s.Changes++
	}
	if e.Followed != 0 {
		s.noteFollowed(e.Topic, e.Followed)
	}
}

// eraseErrorsOfLetters takes the errors from the dead jobs whose dead letters in t are erased. A letter has its job's error too.
func (m *Machine) eraseErrorsOfLetters(t *Topic, result *Result) {
	s := m.topics
	source, isLetters := strings.CutSuffix(t.Name, record.DeadSuffix)
	if !isLetters {
		return
	}
	erased := s.packs.Erasures.In(t.ID, 0, t.Next)
	isErased := func(letter record.Offset) bool { return len(erased.In(t.ID, letter, letter+1)) > 0 }
	for _, name := range s.queues.of(source) {
		if s.consumers.Get(name).JobRows == 0 {
			continue
		}
		c := s.consumers.Edit(name)
		m.rowsChanged += c.Jobs.EraseErrors(isErased, rowBudget-m.rowsChanged)
		s.noteJobs(c)
		result.touch(c)
	}
}

// usesErased reports whether a mark would deliver or copy a record of t that was erased after its proposer had read it.
func (s *topics) usesErased(t *Topic, mark *record.Mark) bool {
	if len(s.packs.Erasures) == 0 {
		return false
	}
	offset := mark.Offset
	if mark.IsRedrive() {
		offset--
	} else if !mark.Queue || !needsRecord(mark.Action) {
		return false
	}
	return len(s.packs.Erasures.In(t.ID, offset, offset+1)) > 0
}

// needsRecord reports whether the state machine refuses an action on a job whose record is erased.
func needsRecord(a record.Action) bool {
	switch a {
	case record.Lease, record.Adopt, record.Retry, record.GiveUp:
		return true
	default:
		return false
	}
}
