package syntax

import (
	"errors"
	"strconv"
	"strings"
	"time"
)

// Start is a point in a topic: where reading begins or ends. The zero value is the earliest record.
type Start struct {
	Offset  uint64 // used if Exact is set
	Exact   bool
	Last    uint64 // how many records before the end; used if FromEnd is set
	FromEnd bool
	Time    time.Time     // used unless zero
	Ago     time.Duration // if not 0, Time lies that long before the local clock's time
}

// ParseStart returns the Start that text names. A duration counts back from now, and a time without a
// zone is in the zone of now.
func ParseStart(text string, now time.Time) (Start, error) {
	switch text {
	case "earliest":
		return Start{}, nil
	case "latest":
		return Start{FromEnd: true}, nil
	}
	if n, err := strconv.ParseUint(text, 10, 64); err == nil {
		return Start{Offset: n, Exact: true}, nil
	}
	if n, err := strconv.ParseUint(strings.TrimPrefix(text, "-"), 10, 64); err == nil && n > 0 {
		return Start{Last: n, FromEnd: true}, nil
	}
	t, err := ParseTimeOrAgo(text, now)
	if errors.Is(err, errNotTime) {
		err = errors.New("write earliest, latest, an offset, -5 for the last five, " + timeExamples + ", or how long ago, like 10m or 7d")
	}
	ago, _ := ParseDuration(text) // 0 for a time
	return Start{Time: t, Ago: ago}, err
}

// UnixNano returns Time in Unix nanoseconds, or nil if it is zero. A time that an int64 cannot
// hold becomes the nearest one that it can.
func (s Start) UnixNano() *int64 {
	if s.Time.IsZero() {
		return nil
	}
	return new(int64(s.Time.Sub(time.Unix(0, 0))))
}

// Resolve returns the first offset to read in a topic whose readable offsets are [lowest, next). atTime is the topic's
// offset for s.Time. An exact offset may lie outside that range.
func (s Start) Resolve(lowest, next, atTime uint64) uint64 {
	switch {
	case s.Exact:
		return s.Offset
	case s.FromEnd:
		return next - min(s.Last, next-lowest)
	case !s.Time.IsZero():
		return atTime
	}
	return lowest
}
