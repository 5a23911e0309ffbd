package recordjson

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strconv"
	"time"

	"github.com/logd-io/logd/internal/base/syntax"
)

// unixTime matches Unix seconds, milliseconds, microseconds and nanoseconds from March 1973 on. In that range the number
// of digits tells the unit.
var unixTime = regexp.MustCompile(`^([1-9]\d{8,9})((?:\d{3}){0,3})(?:\.(\d+))?$`)

// ParseTime returns a record's time in Unix nanoseconds. A time without a zone is in UTC.
func ParseTime(text string) (int64, error) {
	t, err := parseTime(text)
	var ns int64
	if err == nil && !t.IsZero() { // a Go program writes an unset time as the year 1
		ns, err = syntax.UnixNano(t)
	}
	if err != nil {
		return 0, fmt.Errorf("%.40q: %w", text, err)
	}
	return ns, nil
}

func parseTime(text string) (time.Time, error) {
	m := unixTime.FindStringSubmatch(text)
	if m == nil {
		return syntax.ParseTime(text, time.Now().UTC())
	}
	seconds, _ := strconv.ParseInt(m[1], 10, 64) // the pattern has checked the digits
	nanos, _ := strconv.ParseInt((m[2] + m[3] + "000000000")[:9], 10, 64)
	return time.Unix(seconds, nanos), nil
}

// parseTimeValue returns the time of a JSON string or number, or 0 for null.
func parseTimeValue(raw json.RawMessage) (int64, error) {
	text, err := ParseScalar(raw)
	if err != nil || isNull(raw) {
		return 0, err
	}
	return ParseTime(string(text))
}
