package control

import (
	"time"

	"github.com/logd-io/logd/internal/base/wait"
)

const (
	// maxConsecutiveFailures is how many requests must fail on a follower, with no response between them, before it is
	// ejected. One failure may be the fault of the request, which then fails on every follower.
	maxConsecutiveFailures = 3
	// maxEjection is the longest ejection. It bounds how long a healthy follower stays idle, and how often a
	// faulty one makes requests fail.
	maxEjection = 10 * time.Second
	// forgetFailuresAfter is how long after its last failure a follower's failures are forgotten.
	forgetFailuresAfter = 30 * time.Second
)

// trust tracks the failed requests of a node. The zero value trusts the node.
//
// An ejected node is tried again when its time is up. Until it responds to a request, each further
// failure ejects it again for twice as long.
type trust struct {
	responses           int64 // the node's count of responses at the last failure
	consecutiveFailures int   // consecutive failures with no response between them
	ejections           int   // ejections since the failures were last forgotten
	failedAt            time.Time
	ejectedUntil        time.Time
}

// fail records a failed request and reports whether it ejects the node. It takes the node's count of responses so far,
// and the duration of a first ejection. A request that its caller abandoned counts as neither a failure nor a response.
func (t *trust) fail(now time.Time, responses int64, base time.Duration) bool {
	if responses > t.responses {
		t.consecutiveFailures = 0
	}
	t.responses = responses
	if t.isEjected(now) {
		return false // the request was sent before the ejection
	}
	if now.Sub(t.failedAt) > forgetFailuresAfter {
		t.consecutiveFailures = 0
		t.ejections = 0
	}
	t.failedAt = now
	t.consecutiveFailures++
	if t.consecutiveFailures < maxConsecutiveFailures {
		return false
	}
	t.ejectedUntil = now.Add(wait.Doubled(base, t.ejections, max(base, maxEjection)))
	t.ejections++
	return true
}

func (t *trust) isEjected(now time.Time) bool { return now.Before(t.ejectedUntil) }
