package recordjson

import (
	"encoding/json"
	"fmt"
	"time"

	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// Due says when queues deliver a record. It stays a time or a delay, as it was written: only the leader's clock may turn one into
// the other, and a retry must find the same lines equal.
type Due struct {
	IsSet    bool
	At       int64 // Unix nanoseconds; 0: Delay applies
	Delay    time.Duration
	Priority record.Priority // in place of a time or a delay
}

// DelayMillis returns the delay rounded up, so that no job runs early.
func (d Due) DelayMillis() uint64 { return uint64((d.Delay + time.Millisecond - 1).Milliseconds()) }

// ParseDue parses a duration or a time, which is at most record.MaxDelay after now. A time without a zone is in that of now.
func ParseDue(text string, now time.Time) (Due, error) {
	delay, at, err := syntax.ParseDue(text, now)
	switch {
	case err != nil:
		return Due{}, fmt.Errorf("%.40q: %w", text, err)
	case delay > record.MaxDelay, at != nil && at.Sub(now) > record.MaxDelay:
		return Due{}, fmt.Errorf("%.40q is more than 366 days ahead", text)
	case at == nil:
		return Due{IsSet: true, Delay: delay}, nil
	}
	nanos, _ := syntax.UnixNano(*at) // a time that is too early for that becomes 0, which means now too
	return Due{IsSet: true, At: nanos}, nil
}

// parseDueValue parses the field "due". Like "time", it may be null or a Unix time. An empty string is an error: a script's
// unset variable must not run a job early.
func parseDueValue(raw json.RawMessage) (Due, error) {
	scalar, err := ParseScalar(raw)
	if err != nil || isNull(raw) {
		return Due{}, err
	}
	return ParseDueField(string(scalar))
}

// ParseDueField is ParseDue for a value in a file, which may also be a Unix time. A time without a zone is in UTC.
func ParseDueField(text string) (Due, error) {
	if unixTime.MatchString(text) {
		at, _ := parseTime(text) // the pattern has checked it
		text = at.UTC().Format(time.RFC3339Nano)
	}
	return ParseDue(text, time.Now().UTC())
}

// DueAhead returns the field "due" of a record that was read with_times, in Unix nanoseconds, or 0 if its line has none. A
// past time is left out: it has no effect on a copy.
func DueAhead(r *logv1.Record) int64 {
	if due := r.GetDue(); due != 0 && due > time.Now().UnixNano() {
		return due
	}
	return 0
}
