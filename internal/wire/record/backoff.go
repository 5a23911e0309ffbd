package record

import (
	"time"

	"github.com/logd-io/logd/internal/base/wait"
)

// defaultBackoff has the first delays of a queue without a backoff. A brief failure costs a job only seconds, and its five
// attempts still outlast an outage of an hour.
var defaultBackoff = [...]time.Duration{4 * time.Second, 40 * time.Second, 400 * time.Second, time.Hour}

// RetryDelay returns the time from a failed attempt to the next. The first attempt is 1.
func (c QueueConfig) RetryDelay(attempt int) time.Duration {
	limit := c.Effective().MaxBackoff
	if c.Backoff > 0 {
		return wait.Doubled(c.Backoff, attempt-1, limit)
	}
	return min(defaultBackoff[min(max(attempt, 1), len(defaultBackoff))-1], limit)
}
