package throttle

import (
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"
)

// streamPause is how long a stream still counts as waiting after its wait ends, since it is likely to wait again.
const streamPause = time.Second

// bucket is the token bucket for one rate limit of one principal.
//
// A stream that waits for the rate takes every token as it comes, so single calls would find none. Single calls may
// therefore go ahead of the stream with up to half of the rate. The stream then waits longer.
type bucket struct {
	all, ahead *rate.Limiter
	streamsEnd atomic.Pointer[time.Time] // streams count as waiting until this time; nil: none has waited
}

// bucketFor returns the bucket for the rate perSecond, or nil if that is 0. If the rate equals oldRate, it returns the
// old bucket. A new bucket holds one second's worth of tokens, but at least minBurst.
func bucketFor[T int | int64](perSecond, oldRate T, old *bucket, minBurst T) *bucket {
	switch perSecond {
	case 0:
		return nil
	case oldRate:
		return old
	}
	limit := rate.Limit(perSecond)
	burst := int(max(perSecond, minBurst))
	return &bucket{all: rate.NewLimiter(limit, burst), ahead: rate.NewLimiter(limit/2, (burst+1)/2)}
}

// noteStreamWait records that a stream waits for d from now.
func (b *bucket) noteStreamWait(d time.Duration) {
	end := time.Now().Add(d + streamPause)
	if known := b.streamsEnd.Load(); known == nil || end.After(*known) {
		b.streamsEnd.Store(&end)
	}
}

func (b *bucket) hasWaitingStreams(now time.Time) bool {
	end := b.streamsEnd.Load()
	return end != nil && now.Before(*end)
}

// take counts n tokens for a single call and returns 0, or returns how long the call would have to wait.
func (b *bucket) take(n int) time.Duration {
	now := time.Now()
	r := reserve(b.all, now, n)
	d := r.DelayFrom(now)
	if d > 0 && b.hasWaitingStreams(now) {
		ahead := reserve(b.ahead, now, n)
		d = min(d, ahead.DelayFrom(now))
		if d > 0 {
			ahead.CancelAt(now)
		}
	}
	if d > 0 {
		// A refused call costs nothing. Otherwise its retries would push the principal ever deeper into debt.
		r.CancelAt(now)
	}
	return d
}

func (b *bucket) isFull(now time.Time) bool {
	return b == nil || b.all.TokensAt(now) >= float64(b.all.Burst())
}

// reserve takes n tokens from l, but at most one burst.
func reserve(l *rate.Limiter, now time.Time, n int) *rate.Reservation {
	return l.ReserveN(now, min(n, l.Burst()))
}

// charge takes n tokens from l, however deep into debt that leads.
func charge(l *rate.Limiter, now time.Time, n int) {
	for ; n > 0; n -= l.Burst() {
		reserve(l, now, n)
	}
}

// debt returns how long l needs to be out of debt.
func debt(l *rate.Limiter, now time.Time) time.Duration { return l.ReserveN(now, 0).DelayFrom(now) }
