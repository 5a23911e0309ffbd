package machine

import (
	"math"
	"time"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/wire/record"
)

// FirstOpen returns the offset of the first unfinished record.
func (c *Consumer) FirstOpen() record.Offset {
	first, _ := c.Unfinished(0, math.MaxUint64)
	return first
}

// Unfinished returns the offset of the first unfinished record in [lowest, next), and the number of such records. If
// there is none, the offset is the end of that range.
func (c *Consumer) Unfinished(lowest, next record.Offset) (first record.Offset, count uint64) {
	if c.Jobs != nil {
		return c.Jobs.Unfinished(lowest, next)
	}
	i, _ := c.search(lowest)
	first = min(max(c.Next, lowest), next)
	count = uint64(next-first) + uint64(len(c.Open)-i)
	if i < len(c.Open) {
		first = c.Open[i].Offset
	}
	return first, count
}

// Judge returns the verdict on a mark for c, and changes nothing. It takes the next offset of c's topic. c may be nil.
// If c has Jobs, it checks only the epoch.
func (c *Consumer) Judge(mark *record.Mark, next record.Offset) Verdict {
	switch {
	case c != nil && c.Jobs != nil && c.Epoch == mark.Epoch:
		return Accepted
	case c != nil && c.Jobs != nil && record.IsSameConsumer(c.Epoch, mark.Epoch):
		return Stale // released workers exit on Moved
	case c == nil || c.Epoch != mark.Epoch:
		return Moved
	case mark.Offset > next:
		// The consumer would skip records that are yet to be appended.
		return NotDelivered
	case c.Queue:
		return c.judgeInWindow(mark, next)
	case mark.Offset <= c.Next:
		// A late commit must not move the cursor back, and a repeated one must not bring a second output (D1).
		return AlreadyDone
	}
	return Accepted
}

// judgeMark returns the verdict on the mark of a group, and changes nothing.
func (m *Machine) judgeMark(mark *record.Mark) Verdict {
	t := m.topics.byName(mark.Topic)
	if t == nil {
		return Moved
	}
	c := m.topics.consumers.Get(mark.Consumer)
	switch v := c.Judge(mark, t.Next); {
	case v == Stale && mark.Action == record.Done, v == Accepted && mark.Action != record.Tick && m.topics.usesErased(t, mark):
		return AlreadyDone
	case v == Accepted && m.topics.redrivesSettled(mark):
		return AlreadyDone
	case v == Accepted && m.topics.isUsedByGroup(c):
		return GroupNotEmpty
	case v == Accepted && mark.Others != "":
		return m.judgeOthers(mark)
	case v != Accepted || c.Jobs == nil:
		return v
	case mark.Action == record.Tick:
		return c.judgeTick(mark)
	}
	rules := m.rules(c, t)
	return VerdictOf(c.Jobs.Judge(mark, &rules))
}

// judgeOthers returns Accepted if each further partition of a mark accepts its part, or has passed it.
func (m *Machine) judgeOthers(mark *record.Mark) Verdict {
	for other := range mark.OtherMarks() {
		if v := m.judgeMark(&other); v != Accepted && v != AlreadyDone {
			return v
		}
	}
	return Accepted
}

// isPartlyDone reports whether an accepted mark is that of a cursor's batch, of which some records are finished.
func (m *Machine) isPartlyDone(mark *record.Mark) bool {
	for other := range mark.OtherMarks() {
		// Here all of the batch's records may be finished, since the last one lies in another partition.
		if other.Span > 0 && m.topics.consumers.Get(other.Consumer).Next > other.Offset-record.Offset(other.Span) {
			return true
		}
	}
	return mark.Span > 0 && mark.IsPartlyDone(m.topics.consumers.Get(mark.Consumer).Next)
}

// applyWhole carries out a cursor's mark in all of its partitions or in none, and returns the verdict on its last record. The others
// move even if that record is finished: a mark with an earlier position may have had the same one.
func (m *Machine) applyWhole(mark *record.Mark, result *Result) Verdict {
	if v := m.judgeOthers(mark); v != Accepted {
		return v
	}
	v := m.applyMarks(nil, []record.Mark{*mark}, 0, result)[0]
	if v == Accepted || v == AlreadyDone {
		for other := range mark.OtherMarks() {
			m.applyMarks(nil, []record.Mark{other}, 0, result)
		}
	}
	return v
}

// decideMarks returns the verdicts on a batch of marks, and carries them out one by one.
func (m *Machine) decideMarks(marks []record.Mark, result *Result) Outcome {
	o := Outcome{Marks: make([]Verdict, 0, len(marks))}
	for len(marks) > 0 {
		if marks[0].Others != "" {
			o.Marks = append(o.Marks, m.applyWhole(&marks[0], result))
			marks = marks[1:]
			continue
		}
		n := 1
		for n < len(marks) && marks[n].Consumer == marks[0].Consumer && marks[n].Others == "" {
			n++
		}
		o.Marks = m.applyMarks(o.Marks, marks[:n], 0, result)
		marks = marks[n:]
	}
	return o
}

// applyDone carries out the mark of a group whose first record has the given offset.
func (m *Machine) applyDone(b *entry.Batch, mark record.Mark, first record.Offset, result *Result) {
	if mark.Others != "" {
		m.applyWhole(&mark, result)
		return
	}
	if mark.Action == record.GiveUp || mark.Action == record.Bury {
		// The time of death comes from the entry. A node's own clock would make the tables differ (I2).
		mark.Time = record.Millis(b.Timestamp / int64(time.Millisecond))
	}
	verdicts := m.applyMarks(make([]Verdict, 0, 1), []record.Mark{mark}, first, result)
	if verdicts[0] == Accepted && !mark.Queue {
		m.topics.dropRedriven(&mark, result)
	}
	if verdicts[0] == Accepted && mark.Action == record.Tick {
		m.topics.consumers.Edit(mark.Consumer).noteTickJob(first)
	}
}

// applyMarks carries out the marks of one consumer, and appends their verdicts.
func (m *Machine) applyMarks(verdicts []Verdict, marks []record.Mark, letter record.Offset, result *Result) []Verdict {
	s := m.topics
	var rules jobs.Rules
	var t *Topic
	c := s.consumers.Get(marks[0].Consumer)
	if c != nil {
		c = s.consumers.Edit(c.Consumer)
		t = s.byName(c.Topic)
		rules = m.rules(c, t)
		rules.Letter = letter
	}
	isChanged := false
	for i := range marks {
		mark := &marks[i]
		v := c.Judge(mark, rules.End)
		switch {
		case v != Accepted:
		case mark.Action == record.Tick:
			v = c.applyTick(mark)
		case c.Queue && s.usesErased(t, mark):
			// The leader has read the record before its erasure, and would deliver it afterwards.
			v = Stale
		case c.Jobs != nil:
			v = m.applyToJobs(c, mark, &rules)
		case c.Queue:
			c.applyInWindow(mark)
		case s.isUsedByGroup(c):
			v = GroupNotEmpty
		default:
			c.Next = mark.Offset
			s.setCommitted(c, c.Committed.Moved())
			s.transactions.supersede(c.Consumer, m.Applied)
		}
		verdicts = append(verdicts, v)
		isChanged = isChanged || v == Accepted || v == KeyTaken
	}
	if isChanged {
		result.touch(c)
	}
	return verdicts
}
