package machine

import (
	"cmp"
	"math"
	"slices"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/jobs"
)

// LegacyProgress returns the progress in format 2, for released backups and mirrors. c must be frozen.
//
// Unfinished jobs keep their attempts and due times. Dead jobs count as finished, since their letters remain. It returns
// false if format 2 lacks one of the settings, or if the unfinished jobs below Next exceed its window of MaxOpen.
func (c *Consumer) LegacyProgress() (entry.Progress, bool) {
	p := c.Progress
	if c.Jobs == nil {
		return p, true
	}
	if _, n := c.Jobs.Unfinished(0, c.Next); n > uint64(c.MaxOpen) || !entry.IsLegacyQueueConfig(c.QueueConfig) {
		return entry.Progress{}, false
	}
	p.FirstLetter, p.Open = 0, nil
	for s := range jobs.Dead {
		for j := range c.Jobs.Rows(s, 0) {
			o := entry.Open{Failures: j.Failures}
			if s != jobs.Leased && s != jobs.Ready {
				o.Due = uint32(min((j.Time+999)/1000, math.MaxUint32)) // rounded up, so that no job runs early
			}
			for o.Offset = j.Offset; o.Offset < j.End(); o.Offset++ {
				p.Open = append(p.Open, o)
			}
		}
	}
	slices.SortFunc(p.Open, func(a, b entry.Open) int { return cmp.Compare(a.Offset, b.Offset) })
	return p, true
}
