package machine

import (
	"time"

	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/wire/record"
)

// judgeTick returns the verdict on a queue's Tick. The mark names the tick before it, so of two leaders that propose the same
// periodic job only one succeeds.
func (c *Consumer) judgeTick(mark *record.Mark) Verdict {
	if c.Cron == "" || c.Paused || mark.LastTick != c.LastTick {
		return Stale
	}
	return Accepted
}

func (c *Consumer) applyTick(mark *record.Mark) Verdict {
	v := c.judgeTick(mark)
	if v == Accepted {
		c.LastTick = mark.Time
	}
	return v
}

// noteTickJob remembers the offset of the queue's newest periodic job, if later ticks have to wait for it. Other queues store
// nothing, so that the backup programs and mirrors of format 4 can still copy them.
func (c *Consumer) noteTickJob(offset record.Offset) {
	if c.SkipOverlap {
		c.TickEnd = offset + 1
	}
}

// HasUnfinishedTick reports whether skip_overlap holds back the queue's next tick. next is the end of its topic.
func (c *Consumer) HasUnfinishedTick(next record.Offset) bool {
	// The backup of a range can end before the job. The queue would then wait for a record that no one may ever append.
	if c.TickEnd == 0 || c.TickEnd > next {
		return false
	}
	state := c.Jobs.Get(c.TickEnd - 1).State
	return state != jobs.Finished && state != jobs.Dead
}

// restartTicks begins a new schedule at a time in Unix nanoseconds, so that it owes no job for the past.
func (c *Consumer) restartTicks(now int64) {
	if c.Cron == "" {
		c.LastTick = 0
		return
	}
	// It always rises, which refuses a tick of the old schedule that is in flight.
	c.LastTick = max(c.LastTick+1, record.Millis(now/int64(time.Millisecond)))
}
