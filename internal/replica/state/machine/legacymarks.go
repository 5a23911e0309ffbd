package machine

import (
	"cmp"
	"math"
	"slices"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
)

// Format 2 keeps the unfinished records of a queue in Consumer.Open. Mixed clusters and replay need these rules unchanged.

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

func (c *Consumer) judgeInWindow(mark *record.Mark, next record.Offset) Verdict {
	switch {
	case mark.Action == record.Skip:
		return Accepted
	case mark.Offset >= min(next, c.OffsetAfterWindow()):
		// Open would outgrow the MaxOpen records for which the checkpoint has reserved space.
		return NotDelivered
	}
	switch o, open := c.Find(mark.Offset); {
	case !open:
		return AlreadyDone
	case mark.Action != record.Done && mark.Attempt != o.Failures+1:
		// A repeated Retry would count twice.
		return Stale
	}
	return Accepted
}

func (c *Consumer) applyInWindow(mark *record.Mark) {
	switch mark.Action {
	case record.Skip:
		c.skip(mark.Offset)
	case record.Retry:
		i := c.advancePast(mark.Offset)
		c.Open[i].Failures = min(mark.Attempt, math.MaxUint8-1)
		c.Open[i].Due = mark.Due
	default:
		i := c.advancePast(mark.Offset)
		c.Open = slices.Delete(c.Open, i, i+1)
		if mark.Action == record.GiveUp {
			c.Dead++
		}
	}
}

// advancePast moves Next past an open record, and returns the record's index in Open.
func (c *Consumer) advancePast(offset record.Offset) int {
	// Below Next, a record that Open lacks is finished. So every record that is passed joins Open.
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
	c.Open = slices.Delete(c.Open, 0, i)
	c.Next = next
}
