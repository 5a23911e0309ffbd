package dispatch

import (
	"errors"
	"fmt"
	"time"

	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

// RefusedError is a verdict against a call on a consumer, or against the `done` of a produce. It changed nothing.
type RefusedError struct {
	record.Consumer
	Verdict machine.Verdict
}

func (e *RefusedError) Error() string { return fmt.Sprintf("%s: %s", e.Consumer, e.Verdict) }

// refusal returns the error of a verdict; nil if it is Accepted.
func refusal(name record.Consumer, v machine.Verdict) error {
	if v == machine.Accepted {
		return nil
	}
	return &RefusedError{name, v}
}

func isRefusal(err error, v machine.Verdict) bool {
	refused, ok := errors.AsType[*RefusedError](err)
	return ok && refused.Verdict == v
}

// limitRetryAfter is the retry delay for a caller that has met a limit of waiting calls or of records in flight.
const limitRetryAfter = 100 * time.Millisecond

// limitReached refuses a call that may succeed when others have ended.
func limitReached(format string, args ...any) error {
	return apierr.Overloaded{RetryAfter: limitRetryAfter, Why: fmt.Sprintf(format, args...), Limit: "consumers"}
}

var errTooManyWaiting = limitReached("too many calls wait on cursors and queues: the limit is %d, and half of that for one principal", MaxWaiting)

// checkDuration returns a *record.InvalidError for the named field if d is negative or exceeds the given maximum.
func checkDuration(field string, d, limit time.Duration) error {
	if d < 0 || d > limit {
		return &record.InvalidError{Field: field, Why: fmt.Sprintf("must be from 0 to %s, not %s", limit, d)}
	}
	return nil
}
