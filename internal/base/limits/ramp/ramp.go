// Package ramp adapts the size of transfers to the speed of a link or a disk.
package ramp

import "time"

// Size is a limit in bytes. It begins at Min, and grows towards Max as long as transfers stay within Target. A fixed
// limit would either waste a fast path, or miss the timeouts on a slow one.
type Size struct {
	Min, Max int
	Target   time.Duration

	learned int
}

// Limit returns the size for the next transfer.
func (s *Size) Limit() int { return max(s.Min, min(s.learned, s.Max)) }

// Observe notes how long a transfer has taken.
func (s *Size) Observe(bytes int, took time.Duration) {
	// The size at most doubles, since a link may carry a short burst much faster than a long one.
	fitting := int(float64(bytes) * min(2, float64(s.Target)/float64(max(took, 1))))
	if took > s.Target {
		s.learned = min(s.learned, fitting)
		return
	}
	s.learned = max(s.learned, fitting)
}

// Reset returns to Min, for a path of unknown speed.
func (s *Size) Reset() { s.learned = 0 }
