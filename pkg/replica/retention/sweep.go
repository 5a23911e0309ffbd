package retention

import "time"

const (
	// SweepPeriod is how often maintenance looks for segments to remove.
	SweepPeriod = 100 * time.Millisecond
	// sweepPace is how often it removes one: a filesystem that frees large files
	// keeps writers waiting. A disk that fills up is worse: of more than
	// sweepBacklog of them it removes that part every SweepPeriod, so that what
	// waits is never more than the log grows by in about two seconds.
	sweepPace    = time.Second
	sweepBacklog = 16
)

// Sweeping is the pace at which segments are removed.
type Sweeping struct{ last time.Time }

// Due says how many to remove now, of the segments that wait.
func (s *Sweeping) Due(now time.Time, waiting int) int {
	if waiting <= sweepBacklog && now.Sub(s.last) < sweepPace {
		return 0
	}
	s.last = now
	return max(waiting/sweepBacklog, 1)
}
