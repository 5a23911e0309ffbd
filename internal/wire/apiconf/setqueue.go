package apiconf

import (
	"errors"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// laterSettings are the settings of a queue that came with one release. An older leader ignores them.
type laterSettings struct {
	names  string                          // in words that follow "has"
	areSet func(*logv1.QueueSettings) bool // whether a request gives one of them another value than the default
	areIn  func(*logv1.QueueSettings) bool // whether a response comes from a leader that knows them
	// probe is invalid in the field probed, and in no field that the release before knows.
	probe  *logv1.QueueSettings
	probed string
}

// laterReleases has the newest release first.
var laterReleases = []laterSettings{{
	names:  "no unique, no skip_overlap and no rate_burst",
	areSet: func(s *logv1.QueueSettings) bool { return s.GetUnique() || s.GetSkipOverlap() || s.GetRateBurst() != 0 },
	areIn:  func(s *logv1.QueueSettings) bool { return s != nil && s.RateBurst != nil },
	probe:  &logv1.QueueSettings{RateBurst: new(uint32(math.MaxUint32))},
	probed: "rate_burst",
}, {
	names:  "no rate_limit and no cron",
	areSet: hasRateOrCron,
	areIn:  func(s *logv1.QueueSettings) bool { return s.GetRatePeriodMs() != 0 },
	probe:  &logv1.QueueSettings{RatePeriodMs: new(uint64(math.MaxUint64))},
	probed: "rate_period_ms",
}}

// SetQueue makes a call of Topics.SetQueue. An older leader would ignore the settings that it does not know, and apply the
// others: it might create or resume a queue without its rate limit. So such a leader does not get the request.
func SetQueue(req *logv1.SetQueueRequest, call func(*logv1.SetQueueRequest) (*logv1.Queue, error)) (*logv1.Queue, error) {
	i := slices.IndexFunc(laterReleases, func(l laterSettings) bool { return l.areSet(req.GetSettings()) })
	if req.GetQueue() == "" || i < 0 {
		return call(req)
	}
	needed := &laterReleases[i]
	// The probe needs neither an existing queue nor another permission. Every leader refuses it: for the probed field if it
	// knows that, and otherwise for the missing name.
	_, err := call(&logv1.SetQueueRequest{Topic: req.GetTopic(), Settings: needed.probe})
	info, _ := apierr.From(err)
	switch field := info.Metadata[apierr.KeyField]; {
	case field == "queue", err == nil:
		return nil, needed.unknown("nothing has changed")
	case field != needed.probed:
		return nil, err
	}
	q, err := call(req)
	if err == nil && !needed.areIn(q.GetSettings()) { // an older node has taken over since the probe
		return nil, needed.unknown("only the other settings have changed")
	}
	return q, err
}

func (l *laterSettings) unknown(outcome string) error {
	return apierr.Precondition{Why: outcome + ", since the leader's version of logd has " + l.names + "; " +
		"upgrade all nodes and proxies, and run logd operator upgrade"}
}

func hasRateOrCron(s *logv1.QueueSettings) bool {
	hasPeriod := s.GetRatePeriodMs() != 0 && s.GetRatePeriodMs() != uint64(record.DefaultRatePeriod.Milliseconds())
	return s.GetRateLimit() != 0 || hasPeriod || HasCron(s)
}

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
