package machine

import (
	"cmp"
	"math"
	"slices"

	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/entry"
)

// search returns how many records of c.Open lie below offset, and whether the next one has that offset.
func (c *Consumer) search(offset record.Offset) (int, bool) {
	return slices.BinarySearchFunc(c.Open, offset, func(o entry.Open, offset record.Offset) int { return cmp.Compare(o.Offset, offset) })
}

// Find returns the state of the record at offset, if it is unfinished.
func (c *Consumer) Find(offset record.Offset) (_ entry.Open, open bool) {
	if offset >= c.Next {
		return entry.Open{Offset: offset}, true
	}
	if i, ok := c.search(offset); ok {
		return c.Open[i], true
	}
	return entry.Open{}, false
}

// OffsetAfterWindow returns the end of a queue's window: the offset after its first MaxOpen open records. The value never
// decreases.
func (c *Consumer) OffsetAfterWindow() record.Offset {
	return c.Next + record.Offset(int(c.MaxOpen)-len(c.Open))
}

// Unfinished returns the offset of the first unfinished record in [lowest, next), and the number of such records. If
// there is none, the offset is the end of that range.
func (c *Consumer) Unfinished(lowest, next record.Offset) (first record.Offset, count uint64) {
	i, _ := c.search(lowest)
	first = min(max(c.Next, lowest), next)
	count = uint64(next-first) + uint64(len(c.Open)-i)
	if i < len(c.Open) {
		first = c.Open[i].Offset
	}
	return first, count
}

// Judge returns the verdict on a mark for c, and changes nothing. It takes the next offset of c's topic. c may be nil.
func (c *Consumer) Judge(mark *record.Mark, next record.Offset) Verdict {
	switch {
	case c == nil || c.Epoch != mark.Epoch:
		return Moved
	case mark.Offset > next:
		return NotDelivered
	case !c.Queue && mark.Offset <= c.Next:
		return AlreadyDone
	case !c.Queue || mark.Action == record.Skip:
		return Accepted
	case mark.Offset >= min(next, c.OffsetAfterWindow()):
		return NotDelivered
	}
	switch o, open := c.Find(mark.Offset); {
	case !open:
		return AlreadyDone
	case mark.Action != record.Done && mark.Attempt != o.Failures+1:
		return Stale
	}
	return Accepted
}

// judgeMark returns the verdict on a mark, and changes nothing.
func (m *Machine) judgeMark(mark *record.Mark) Verdict {
	t := m.topics.byName(mark.Topic)
	if t == nil {
		return Moved
	}
	return m.topics.consumers.Get(mark.Consumer).Judge(mark, t.Next)
}

// decideMarks returns the verdicts on a batch of marks, and carries them out one by one.
func (m *Machine) decideMarks(marks []record.Mark, result *Result) Outcome {
	o := Outcome{Marks: make([]Verdict, len(marks))}
	for i := range marks {
		o.Marks[i] = m.applyMark(&marks[i], result)
	}
	return o
}

// applyMark returns the verdict on a mark, and carries it out.
func (m *Machine) applyMark(mark *record.Mark, result *Result) Verdict {
	if v := m.judgeMark(mark); v != Accepted {
		return v
	}
	c := m.topics.consumers.Edit(mark.Consumer)
	result.touch(c)
	switch {
	case !c.Queue:
		c.Next = mark.Offset
	case mark.Action == record.Skip:
		c.skip(mark.Offset)
	case mark.Action == record.Retry:
		i := c.advancePast(mark.Offset)
		c.Open[i].Failures, c.Open[i].Due = min(mark.Attempt, math.MaxUint8-1), mark.Due
	default:
		i := c.advancePast(mark.Offset)
		c.Open = slices.Delete(c.Open, i, i+1)
		if mark.Action == record.GiveUp {
			c.Dead++
		}
	}
	return Accepted
}

// advancePast moves Next past an open record, and returns the record's index in Open.
func (c *Consumer) advancePast(offset record.Offset) int {
	for ; c.Next <= offset; c.Next++ {
		c.Open = append(c.Open, entry.Open{Offset: c.Next})
	}
	i, _ := c.search(offset)
	return i
}

// skip finishes all records below lowest.
func (c *Consumer) skip(lowest record.Offset) {
	i, _ := c.search(lowest)
	next := max(c.Next, lowest)
	c.Skipped += uint64(i) + uint64(next-c.Next)
	c.Open, c.Next = slices.Delete(c.Open, 0, i), next
}
