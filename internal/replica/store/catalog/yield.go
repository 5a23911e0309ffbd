package catalog

import (
	"time"

	"github.com/logd-io/logd/internal/base/clock"
	"github.com/logd-io/logd/internal/replica/state/machine"
)

// abandonedAfter is how long a queue must go without a worker before it yields its jobs.
const abandonedAfter = 7 * 24 * time.Hour

// IsAbandoned reports whether no worker has taken a job of a queue for a week, although one was waiting. An empty queue
// has no leases either, so without the second condition a short outage after a quiet week would count.
func (cs *Consumers) IsAbandoned(q *machine.Consumer, now clock.Time) bool {
	if q.Paused || q.LeasedAt == 0 || !q.LeasedAt.Time().Before(now.Cutoff(abandonedAfter)) {
		return false
	}
	if q.Unreported > 0 { // it has yielded its oldest jobs
		return true
	}
	lag, err := cs.Lag(q, now.Now)
	return err == nil && lag.Age >= abandonedAfter
}
