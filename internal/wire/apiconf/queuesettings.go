package apiconf

import (
	"errors"
	"strconv"
	"strings"
	"time"

	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// HasCron reports whether s sets an expression or its zone.
func HasCron(s *logv1.QueueSettings) bool { return s.GetCron() != "" || s.GetCronZone() != "" }

// What ParseRateLimit, ParseRateBurst and ParseRatePeriod accept, in words that follow "write".
const (
	RateLimitSyntax  = "a whole number of jobs up to 1000000000, like 100, or 0 for no limit; the period is a setting of its own"
	RateBurstSyntax  = "a whole number of jobs up to 1000000000, like 1, or 0 for one second's worth"
	RatePeriodSyntax = "a duration from 1ms to 366d, like 1m"
)

// ParseRateLimit reads a rate limit that a person has typed.
func ParseRateLimit(text string) (uint32, error) { return parseJobs(text, RateLimitSyntax) }

// ParseRateBurst reads a burst that a person has typed.
func ParseRateBurst(text string) (uint32, error) { return parseJobs(text, RateBurstSyntax) }

func parseJobs(text, accepted string) (uint32, error) {
	n, err := strconv.ParseUint(strings.TrimSpace(text), 10, 32)
	if err != nil || n > record.MaxRateLimit {
		return 0, errors.New("write " + accepted)
	}
	return uint32(n), nil
}

// ParseRatePeriod returns the milliseconds of a period that a person has typed. Rounding would change the rate.
func ParseRatePeriod(text string) (uint64, error) {
	d, err := syntax.ParseDuration(text)
	if err != nil || d < 0 || d > record.MaxDelay || d%time.Millisecond != 0 {
		return 0, errors.New("write " + RatePeriodSyntax)
	}
	return uint64(d.Milliseconds()), nil
}
