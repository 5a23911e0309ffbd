package apiconf

import (
	"errors"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/logd-io/logd/internal/syntax"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/record"
)

// SetQueue makes a call of Topics.SetQueue. An older leader would ignore a rate limit or cron, and apply the other settings: it
// might create or resume a queue without its limit. So such a leader does not get the request.
func SetQueue(req *logv1.SetQueueRequest, call func(*logv1.SetQueueRequest) (*logv1.Queue, error)) (*logv1.Queue, error) {
	if req.GetQueue() == "" || !hasRateOrCron(req.GetSettings()) {
		return call(req)
	}
	// This probe needs neither an existing queue nor another permission. Every leader refuses it: for its period if it knows
	// that field, and otherwise for the missing name.
	_, err := call(&logv1.SetQueueRequest{Topic: req.GetTopic(), Settings: &logv1.QueueSettings{RatePeriodMs: new(uint64(math.MaxUint64))}})
	info, _ := apierr.From(err)
	switch field := info.Metadata[apierr.KeyField]; {
	case field == "queue", err == nil:
		return nil, noRateOrCron("nothing has changed")
	case field != "rate_period_ms":
		return nil, err
	}
	q, err := call(req)
	if err == nil && q.GetSettings().GetRatePeriodMs() == 0 { // an older node has taken over since the probe
		return nil, noRateOrCron("only the other settings have changed")
	}
	return q, err
}

func noRateOrCron(outcome string) error {
	return apierr.Precondition{Why: outcome + ", since the leader's version of logd has no rate_limit and no cron; " +
		"upgrade all nodes and proxies, and run logd operator upgrade"}
}

func hasRateOrCron(s *logv1.QueueSettings) bool {
	hasPeriod := s.GetRatePeriodMs() != 0 && s.GetRatePeriodMs() != uint64(record.DefaultRatePeriod.Milliseconds())
	return s.GetRateLimit() != 0 || hasPeriod || HasCron(s)
}

// HasCron reports whether s sets an expression or its zone.
func HasCron(s *logv1.QueueSettings) bool { return s.GetCron() != "" || s.GetCronZone() != "" }

// What ParseRateLimit and ParseRatePeriod accept, in words that follow "write".
const (
	RateLimitSyntax  = "a whole number of jobs up to 1000000000, like 100, or 0 for no limit; the period is a setting of its own"
	RatePeriodSyntax = "a duration from 1ms to 366d, like 1m"
)

// ParseRateLimit reads a rate limit that a person has typed.
func ParseRateLimit(text string) (uint32, error) {
	n, err := strconv.ParseUint(strings.TrimSpace(text), 10, 32)
	if err != nil || n > record.MaxRateLimit {
		return 0, errors.New("write " + RateLimitSyntax)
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
