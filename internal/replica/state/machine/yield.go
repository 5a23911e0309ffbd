package machine

import (
	"time"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/wire/record"
)

// From format 6 on, a queue that nobody answers for yields its jobs before its topic refuses produces. The leader decides
// when. This file keeps what it needs for that, and what it has yet to tell the workers.

// noteCreator fills in a new queue.
func (s *topics) noteCreator(c *Consumer, change *entry.ConsumerChange) {
	if !c.Queue || s.Format < entry.Format6 {
		return
	}
	c.LeasedAt = record.Millis(change.Time / int64(time.Millisecond))
	c.IsOfReader = change.IsByReader
	// A growth or any worker may give a further partition the queue.
	if first := s.consumers.Get(record.Consumer{Topic: record.BaseTopic(c.Topic), Name: c.Name, Queue: true}); first != nil {
		c.IsOfReader = first.IsOfReader
	}
}

// applyYield carries out a record.Yield.
func (m *Machine) applyYield(c *Consumer, mark *record.Mark, rules *jobs.Rules) Verdict {
	if t := m.topics.byName(c.Topic); t.Config.KeepUnfinished || t.IsCopy() || mark.Offset > t.Next {
		return Stale
	}
	before := c.Jobs.Summary().Counts[jobs.Dead]
	rows := c.JobRows
	e := c.Jobs.Yield(mark.Offset, mark.Time, rowBudget-m.rowsChanged)
	m.noteLoss(c, e)
	rules.Quota = rules.Plus(c.JobRows - rows)
	c.Unreported += e.Skipped + before - c.Jobs.Summary().Counts[jobs.Dead]
	return Accepted
}

// noteLoss follows a change of c.Jobs that has dropped jobs.
func (m *Machine) noteLoss(c *Consumer, e jobs.Effect) {
	m.topics.noteJobs(c)
	m.rowsChanged += e.Dropped
	c.Skipped += e.Skipped
	c.FirstLetter = max(c.FirstLetter, e.Letters)
}

// applyReport carries out a record.Report. Of several receivers that report the same loss, only the first is accepted.
func (c *Consumer) applyReport(mark *record.Mark) Verdict {
	if uint64(mark.Offset) > c.Unreported {
		return Stale
	}
	c.Unreported -= uint64(mark.Offset)
	c.LeasedAt = mark.Time
	return Accepted
}
