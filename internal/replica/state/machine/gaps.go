package machine

import (
	"slices"
	"time"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/wire/record"
)

// This file keeps a partition from giving out an offset twice. Wherever its history may have been cut, it leaves a gap.

// Gaps returns the offsets that t, which may be nil, has left out. They include those below its floor.
func (t *Topic) Gaps() record.Gaps {
	if t == nil || t.Past == nil {
		return nil
	}
	return t.Past.Gaps
}

// editPast gives t, a row from Edit, a Past that no reader has yet. Its slices stay shared.
func (t *Topic) editPast() *Past {
	p := new(Past)
	if t.Past != nil {
		*p = *t.Past
	}
	t.Past = p
	return p
}

// finalGapStart returns the offset after t's last record: the start of a gap that nothing follows, or else Next.
func (t *Topic) finalGapStart() record.Offset {
	if gaps := t.Gaps(); len(gaps) > 0 && gaps[len(gaps)-1].To == t.Next {
		return gaps[len(gaps)-1].From
	}
	return t.Next
}

// LowestAt returns the lowest offset of t, whose first record has the offset first. k is its compaction.
//
// A gap before that record counts as readable. A reader that stands at its start has missed nothing, and must not be told so.
func (t *Topic) LowestAt(k manifest.Compaction, first record.Offset) record.Offset {
	gaps := t.Gaps()
	for i, g := range gaps {
		if t.Past.Breaks[i].Position < t.Floor && k.Lowest < g.To { // the estimate counts positions, and a gap has none
			k.Lowest += g.To - max(g.From, k.Lowest)
		}
	}
	lowest := k.LowestAt(t.Floor, first)
	for _, g := range gaps {
		if g.From < lowest && lowest <= g.To && g.From >= t.Past.TrimmedTo {
			return g.From
		}
	}
	return lowest
}

// Unfinished is Consumer.Unfinished for a consumer of t. It counts no offset in a gap.
func (t *Topic) Unfinished(c *Consumer, lowest, next record.Offset) (first record.Offset, count uint64) {
	first, count = c.Unfinished(lowest, next)
	for _, g := range t.Gaps().Within(lowest, next) {
		_, n := c.Unfinished(g.From, g.To)
		count -= min(n, count)
	}
	return min(t.Gaps().Pass(first), next), count
}

// noteTrim follows the rise of t's floor to a known offset.
func (t *Topic) noteTrim(to record.Offset) {
	if slices.ContainsFunc(t.Gaps(), func(g record.Gap) bool { return t.Past.TrimmedTo <= g.From && g.From < to }) {
		t.editPast().TrimmedTo = to
	}
}

// appendGap makes t, a row from Edit, continue at an offset, unless it has reached that. next is the log's next position.
func (s *topics) appendGap(t *Topic, to record.Offset, next record.Position) {
	if to <= t.Next {
		return
	}
	gap := record.Gap{From: t.finalGapStart(), To: to}
	p := t.editPast()
	if gap.From < t.Next { // it extends the last one
		p.Gaps = p.Gaps[:len(p.Gaps)-1]
	} else {
		p.Breaks = append(slices.Clip(p.Breaks), Break{Position: next, PositionAfter: t.PositionAfter, Bytes: t.Bytes})
	}
	p.Gaps = append(slices.Clip(p.Gaps), gap)
	t.Next = to
	s.Changes++
}

// skipTo is appendGap for a topic of this cluster. Its consumers have nothing to do in the gap.
func (m *Machine) skipTo(t *Topic, to record.Offset, result *Result) {
	s := m.topics
	from := t.Next
	if to <= from {
		return
	}
	t = s.byID.Edit(t.ID)
	s.appendGap(t, to, m.Next)
	for _, c := range slices.Collect(s.consumersOf(t.Name)) {
		c = s.consumers.Edit(c.Consumer)
		if c.Jobs != nil {
			s.finishGaps(c)
		} else if c.Next == from { // Kafka's tools would show the gap as lag
			c.Next = to
		}
		result.touch(c)
	}
}

// finishGaps makes the gaps of a queue's topic count as finished jobs, so that no count, pin or limit includes them.
func (s *topics) finishGaps(c *Consumer) {
	for _, g := range s.byName(c.Topic).Gaps() {
		c.Jobs.Replace(jobs.Page{From: g.From, To: g.To})
		s.noteJobs(c)
	}
}

// jump returns the verdict on j, and carries it out.
func (m *Machine) jump(j *entry.Jump, result *Result) Verdict {
	if j.Pause != (entry.Pause{}) {
		m.topics.Pause = j.Pause
	}
	if j.To == 0 {
		return Accepted
	}
	if j.Topic == "" {
		m.jumpAll(j.To, result)
		return Accepted
	}
	t := m.topics.byName(j.Topic)
	if t == nil {
		return NotFound
	}
	m.skipTo(t, j.To, result)
	return Accepted
}

// jumpAll gives each partition a gap. A mirror's copy has its source's offsets, and gets those records again.
func (m *Machine) jumpAll(target record.Offset, result *Result) {
	s := m.topics
	for _, t := range slices.Collect(s.byID.All) {
		if !t.IsCopy() {
			m.skipTo(t, record.AfterJump(t.Next, target), result)
		}
	}
	s.Jumps++
	s.owesJump = false
	s.noteLostTopics(target, m.Applied)
}

// lostTopics covers the topics and partitions that a jump has missed, since their creation is lost too. Nobody knows their names.
type lostTopics struct {
	next  record.Offset // none of them has given out this offset, or a higher one
	index uint64        // of the entry that has jumped
}

func (s *topics) noteLostTopics(target record.Offset, index uint64) {
	s.lost = lostTopics{next: max(s.lost.next, target), index: index}
}

// firstOffset returns the offset of the first record in a partition that is created now.
func (s *topics) firstOffset(name string) record.Offset {
	former := s.formerEnds.Get(name)
	if former == nil && s.lost.next == 0 || s.checkWritable(name) != Accepted { // a copy has its source's offsets
		return 0
	}
	var first record.Offset
	if former == nil || former.index < s.lost.index { // after a deletion since the jump, the name begins anew
		first = s.lost.next
	}
	if former != nil && s.belongsToRestored(name) {
		first = max(first, former.after(0))
	}
	return first
}

// ForcedTerms is how many terms a vote skips that was forced at a loss. Elections would take months to rise half as far.
const ForcedTerms = 1 << 24

// noteTerm precedes an entry of that term. Nothing but its term shows that a leader was elected by a forced vote, and may lack
// acknowledged records.
func (m *Machine) noteTerm(term uint64) {
	if m.Format() >= entry.Format6 && term >= m.term+ForcedTerms/2 {
		m.topics.owesJump = true
	}
}

// jumpIfOwed precedes a client's batch, whose timestamp is the first clock that the machine sees after a forced vote.
func (m *Machine) jumpIfOwed(b *entry.Batch, result *Result) {
	if m.topics != nil && m.topics.owesJump {
		m.jumpAll(record.JumpTarget(time.Unix(0, b.Timestamp)), result)
	}
}

// awaitGaps notes the gaps of a copy's source. t is a row from Edit.
func (m *Machine) awaitGaps(t *Topic, b *entry.Binding) {
	coming := b.Gaps.Within(t.Next, record.MaxGapEnd)
	if coming != nil && b.Seen >= t.Origin.Seen { // a slower mirror knows fewer
		t.editPast().Coming = coming
	}
	m.copyGap(t)
}

// copyGap appends the source's next gap once the copy has reached it.
func (m *Machine) copyGap(t *Topic) {
	if t.Past == nil || len(t.Past.Coming) == 0 || t.Past.Coming[0].From > t.Next {
		return
	}
	t = m.topics.byID.Edit(t.ID)
	p := t.editPast()
	to := p.Coming.Pass(t.Next)
	p.Coming = p.Coming.Within(to, record.MaxGapEnd)
	m.topics.appendGap(t, to, m.Next)
}
