package wait

import (
	"math/rand/v2"
	"time"
)

// Backoff yields the pauses between attempts. The first pause is Min, and each further pause is twice as long,
// up to Max. A Backoff is not safe for concurrent use.
type Backoff struct {
	Min, Max time.Duration
	// Jitter shortens each pause by a random amount of up to a half, so that many processes do not retry together.
	Jitter bool

	doublings int // how often the pause has doubled
}

// ServiceBackoff returns the Backoff for a service that many processes share, such as DNS or ZooKeeper.
func ServiceBackoff() Backoff {
	return Backoff{Min: 500 * time.Millisecond, Max: 30 * time.Second, Jitter: true}
}

// Next returns the next pause.
func (b *Backoff) Next() time.Duration {
	pause := Doubled(b.Min, b.doublings, b.Max)
	if pause < b.Max {
		b.doublings++
	}
	if b.Jitter {
		return Jitter(pause)
	}
	return pause
}

// Reset makes the next pause the shortest one.
func (b *Backoff) Reset() { b.doublings = 0 }

// Doubled returns d doubled n times, but at most limit. It treats a negative n as 0.
func Doubled(d time.Duration, n int, limit time.Duration) time.Duration {
	n = max(n, 0)
	// Shift the limit, since d<<n may overflow.
	if d > limit>>n {
		return limit
	}
	return max(d, 0) << n
}

// Jitter returns a random duration of at least d/2 and less than d. The caller passes a positive d.
func Jitter(d time.Duration) time.Duration { return d/2 + rand.N(d-d/2) }
