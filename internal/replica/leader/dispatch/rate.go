package dispatch

import (
	"math"
	"slices"
	"time"

	"golang.org/x/time/rate"

	"github.com/logd-io/logd/internal/wire/record"
)

// leaseRate is the token bucket of a queue's rate limit (Q7). It holds rate_burst leases. By default that is a
// second's worth, and at least one.
//
// A lease takes its token when it is committed. If it did so when it is picked, the bucket would refill during a slow commit,
// and the leases of many seconds would begin together.
type leaseRate struct {
	isKnown  bool          // this term has seen the queue's settings
	bucket   *rate.Limiter // nil: no limit
	reserved int           // leases in flight
}

// configure puts a queue's settings in force. A changed limit keeps the tokens, as far as they fit.
func (l *leaseRate) configure(c *record.QueueConfig, termBegan, now time.Time) {
	wasKnown := l.isKnown
	l.isKnown = true
	if c.RateLimit == 0 {
		l.bucket = nil
		return
	}
	perSecond := rate.Limit(float64(c.RateLimit) / c.Effective().RatePeriod.Seconds())
	size := int(min(max(perSecond, 1), math.MaxInt32))
	if c.RateBurst != 0 {
		size = int(c.RateBurst)
	}
	switch {
	case !wasKnown:
		// The previous leader may have used every token just before this term.
		l.bucket = rate.NewLimiter(perSecond, size)
		l.bucket.ReserveN(termBegan, size)
	case l.bucket == nil:
		// The limit is new. Without one token, the first job at one per day would wait for a day.
		l.bucket = rate.NewLimiter(perSecond, size)
		l.bucket.ReserveN(now, size-1)
	case l.bucket.Limit() != perSecond || l.bucket.Burst() != size:
		l.bucket.SetLimitAt(now, perSecond)
		l.bucket.SetBurstAt(now, size)
	}
}

// delay returns how long the next lease has to wait, unless one in flight is settled first.
func (l *leaseRate) delay(now time.Time) time.Duration {
	switch {
	case l.bucket == nil:
		return 0
	case l.reserved >= l.bucket.Burst():
		return MaxWait // only a commit can help
	}
	missing := max(float64(l.reserved+1)-l.bucket.TokensAt(now), 0)
	return time.Duration(missing / float64(l.bucket.Limit()) * float64(time.Second))
}

// spend takes the token of a committed lease.
func (l *leaseRate) spend(now time.Time) {
	// Leases that were picked under a higher limit leave no debt, which at a low one could stop the queue for weeks.
	if l.bucket != nil && l.bucket.TokensAt(now) > 0.5 {
		l.bucket.ReserveN(now, 1)
	}
}

// holdQueue keeps the in-memory state of a queue that may not exist yet. If that were dropped, the new queue would pass for
// one of an earlier term, and begin without a token.
func (t *term) holdQueue(name record.Consumer) (release func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.queues.held = append(t.queues.held, name)
	return func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		i := slices.Index(t.queues.held, name)
		t.queues.held = slices.Delete(t.queues.held, i, i+1)
	}
}

// noteRate shows a queue's current settings to its bucket. The queue need not exist.
func (t *term) noteRate(name record.Consumer) {
	q := t.queue(name)
	q.mu.Lock()
	defer q.mu.Unlock()
	view, err := t.lookup(name)
	if err != nil {
		return
	}
	var settings record.QueueConfig
	if view.Consumer != nil {
		settings = view.Consumer.QueueConfig
	}
	q.rate.configure(&settings, t.began, time.Now())
}

// isWithinRate reports whether the rate limit permits another lease. If not, it notes when to look again.
func (p *pick) isWithinRate() bool {
	delay := p.q.rate.delay(p.now)
	if delay > 0 {
		p.isThrottled = true
		p.scheduleRescan(p.now.Add(max(delay, time.Millisecond)))
	}
	return delay == 0
}
