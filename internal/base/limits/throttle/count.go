package throttle

import "github.com/logd-io/logd/internal/base/observe/series"

// Count returns how often principals were refused or had to wait so far.
func (t *Throttle) Count() float64 {
	if t == nil {
		return 0
	}
	return series.Sum(t.metrics.throttled)
}
