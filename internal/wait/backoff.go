package wait

import (
	"math/rand/v2"
	"time"
)

const (
	backoffMin = 500 * time.Millisecond
	backoffMax = 30 * time.Second
)

// Backoff paces the attempts to reach a service that many processes share, such as DNS or ZooKeeper. Its limit
// begins at half a second and doubles with each failure, up to 30 seconds. The zero value is ready for use.
type Backoff struct{ limit time.Duration }

// Next returns the pause after one more failure. It is a random time between half of the limit and the limit,
// so that the processes do not all return at once.
func (b *Backoff) Next() time.Duration {
	b.limit = min(max(2*b.limit, backoffMin), backoffMax)
	return b.limit/2 + rand.N(b.limit/2)
}

// Reset forgets the failures.
func (b *Backoff) Reset() { b.limit = 0 }
