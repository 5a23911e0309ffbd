package retention

import "time"

const (
	// SweepPeriod is how often maintenance looks for segments to remove.
	SweepPeriod = 100 * time.Millisecond
	// Maintenance normally removes one segment in each removalInterval, because writers must wait while a filesystem
	// frees large files. But a full disk is worse. So if more than sweepBacklog segments wait, it removes
	// 1/sweepBacklog of them in each SweepPeriod. The backlog then never exceeds about two seconds of the log's growth.
	removalInterval = time.Second
	sweepBacklog    = 16
)

// SweepPacer is the pace at which segments are removed.
type SweepPacer struct{ last time.Time }

// Due returns how many of the waiting segments to remove now.
func (s *SweepPacer) Due(now time.Time, waiting int) int {
	if waiting <= sweepBacklog && now.Sub(s.last) < removalInterval {
		return 0
	}
	s.last = now
	return max(waiting/sweepBacklog, 1)
}
