package dispatch

import (
	"cmp"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
)

// leaseRate is the token bucket of a queue's rate limit (Q7). It holds rate_burst leases. By default that is a
// second's worth, and at least one.
//
// A lease takes its token when it is committed. If it did so when it is picked, the bucket would refill during a slow commit,
// and the leases of many seconds would begin together.
//
// The queues of all partitions use the bucket of partition 0. Users set a limit to protect another service, so a growth must not
// multiply it.
type leaseRate struct {
	mu       sync.Mutex    // guards all below; no other lock is taken under it
	isKnown  bool          // this term has seen the queue's settings
	bucket   *rate.Limiter // nil: no limit
	reserved int           // leases in flight
}

// configure puts a queue's settings in force. A changed limit keeps the tokens, as far as they fit.
func (l *leaseRate) configure(c *record.QueueConfig, termBegan, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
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

// reserve counts another lease as in flight, if the limit permits that now. Otherwise it returns how long the lease has to wait.
func (l *leaseRate) reserve(now time.Time) (delay time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.bucket != nil {
		missing := max(float64(l.reserved+1)-l.bucket.TokensAt(now), 0)
		delay = time.Duration(missing / float64(l.bucket.Limit()) * float64(time.Second))
	}
	if delay == 0 {
		l.reserved++
	}
	return delay
}

// count changes the number of leases in flight.
func (l *leaseRate) count(delta int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.reserved += delta
}

// spend takes the token of a committed lease.
func (l *leaseRate) spend(now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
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

// followsFirst reports whether a queue shares its rate limit and its schedule with that of partition 0.
func (t *term) followsFirst(c *machine.Consumer) bool {
	own := machine.WholeSettingsOf(c.QueueConfig)
	if own == (record.QueueConfig{}) || partitionOf(c.Topic) == 0 {
		return false
	}
	if !strings.HasSuffix(c.Topic, record.DeadSuffix) {
		return true
	}
	// The partitions of dead letters come one by one, so each may have settings of its own.
	first, _ := t.topics.Consumers.Find(inFirstPartition(c.Consumer))
	return first.Consumer != nil && machine.WholeSettingsOf(first.Consumer.QueueConfig) == own
}

func inFirstPartition(name record.Consumer) record.Consumer {
	name.Topic = record.BaseTopic(name.Topic)
	return name
}

// rate returns the bucket for the round's leases.
func (r *round) rate() *leaseRate { return &cmp.Or(r.first, r.q).rate }

// releaseToken gives back a reservation of isWithinRate.
func (r *round) releaseToken() {
	if r.hasReserved {
		r.hasReserved = false
		r.rate().count(-1)
	}
}

// isWithinRate reports whether the rate limit permits another lease. If not, it notes when to look again.
func (p *pick) isWithinRate() bool {
	if p.hasReserved {
		return true
	}
	// A pick in another partition could take the token between this check and the lease, so the check reserves it.
	delay := p.rate().reserve(p.now)
	p.hasReserved = delay == 0
	if delay > 0 {
		p.isThrottled = true
		p.scheduleRescan(p.now.Add(max(delay, time.Millisecond)))
	}
	return delay == 0
}
