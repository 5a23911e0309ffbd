package machine

import (
	"time"

	"github.com/logd-io/logd/pkg/record"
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

// restartTicks begins a new schedule at a time in Unix nanoseconds, so that it owes no job for the past.
func (c *Consumer) restartTicks(now int64) {
	if c.Cron == "" {
		c.LastTick = 0
		return
	}
	// It always rises, which refuses a tick of the old schedule that is in flight.
	c.LastTick = max(c.LastTick+1, record.Millis(now/int64(time.Millisecond)))
}
