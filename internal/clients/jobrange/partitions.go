package jobrange

import (
	"math"

	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/pkg/apierr"
)

// NeedsTime reports whether a search for at has failed only because the topic has several partitions. The leader then takes a time.
func NeedsTime(err error, at syntax.Start) bool {
	return !at.Exact && at.Last == 0 && apierr.ReasonOf(err) == apierr.ReasonPartitioned
}

// UnixNano returns the field time of a request, for a point that NeedsTime accepts.
func UnixNano(at syntax.Start) int64 {
	switch {
	case at.FromEnd:
		return math.MaxInt64
	case at.Time.IsZero():
		return 0
	}
	return *at.UnixNano()
}
