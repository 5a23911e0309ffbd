package dispatch

import (
	"time"

	"github.com/logd-io/logd/internal/wire/record"
)

// backoff returns the queue's delay after a job's failed attempt.
func (r *round) backoff(m *record.Mark) time.Duration {
	delay := r.Consumer.RetryDelay(int(m.Attempt))
	switch {
	case r.Consumer.Backoff > 0:
		return delay
	case m.Expired && m.Attempt == 1:
		return 0 // the job has waited for its lease, and its worker has probably crashed
	}
	// Retention deletes a job without a dead letter. With half of the remaining time, the job always gets its last attempt first.
	if age := r.Topic.Config.RetainAge; age > 0 && !r.Topic.KeepsUnfinished() && m.Offset >= r.Topic.Pins.To {
		if appended, holeEnd, err := r.t.topics.Records.Probe(r.Topic, m.Offset); err == nil && holeEnd == 0 {
			left := age - r.guarded.Now.Sub(time.Unix(0, appended))
			return min(delay, max(left/2, 0))
		}
	}
	return delay
}
