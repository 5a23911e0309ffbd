package control

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// Failed and successful requests decide when a follower is ejected.
func TestTrust(t *testing.T) {
	const base = 500 * time.Millisecond
	type step struct {
		after     time.Duration
		fails     int
		responses int           // the number of responses after the failures
		ejected   time.Duration // how long the follower stays ejected after this step; 0: it is in use
	}
	const s = time.Second
	for _, c := range []struct {
		name  string
		steps []step
	}{
		{"one failure does not eject", []step{{fails: 1}}},
		{"two failures do not eject", []step{{fails: 2}}},
		{"three consecutive failures eject", []step{{fails: 3, ejected: base}}},
		{"failures less than 30 s apart add up", []step{{fails: 1}, {after: 29 * s, fails: 1}, {after: 29 * s, fails: 1, ejected: base}}},
		{"failures more than 30 s apart do not add up", []step{{fails: 2}, {after: 31 * s, fails: 2}, {after: 31 * s, fails: 2}}},
		{"an answer resets the count of failures", []step{{fails: 2}, {responses: 1}, {fails: 2}, {responses: 1}, {fails: 2}}},
		{"a node that answers most requests is not ejected", []step{
			{fails: 1, responses: 9}, {fails: 1, responses: 9}, {fails: 1, responses: 9}, {fails: 1, responses: 9}, {fails: 1, responses: 9}, {fails: 1, responses: 9},
		}},
		{"a burst of failures causes one ejection", []step{{fails: 500, ejected: base}}},
		{"requests that were in flight do not lengthen the ejection", []step{{fails: 3, ejected: base}, {after: base / 2, fails: 50, ejected: base / 2}}},
		{"an ejection expires", []step{{fails: 3, ejected: base}, {after: base}}},
		{"one failure after an ejection ejects for twice as long", []step{
			{fails: 3, ejected: base}, {after: base, fails: 1, ejected: 2 * base}, {after: 2 * base, fails: 1, ejected: 4 * base},
		}},
		{"an ejection lasts at most ten seconds", []step{
			{fails: 3, ejected: base}, {after: base, fails: 1, ejected: s}, {after: s, fails: 1, ejected: 2 * s}, {after: 2 * s, fails: 1, ejected: 4 * s},
			{after: 4 * s, fails: 1, ejected: 8 * s}, {after: 8 * s, fails: 1, ejected: 10 * s}, {after: 10 * s, fails: 1, ejected: 10 * s},
		}},
		{"an answer resets the count of failures but not the doubling", []step{
			{fails: 3, ejected: base}, {after: base, responses: 1}, {fails: 2}, {fails: 1, ejected: 2 * base},
		}},
		{"30 s without a failure reset the doubling", []step{
			{fails: 3, ejected: base}, {after: base, responses: 1}, {after: 30 * s, fails: 2}, {fails: 1, ejected: base},
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			var tr trust
			var responses int64
			now := time.Unix(1_000_000, 0)
			for i, step := range c.steps {
				now = now.Add(step.after)
				for range step.fails {
					tr.fail(now, responses, base)
				}
				responses += int64(step.responses)
				require.Equal(t, step.ejected > 0, tr.isEjected(now), "step %d: %+v", i, tr)
				if step.ejected > 0 {
					require.Equal(t, step.ejected, tr.ejectedUntil.Sub(now), "step %d", i)
				}
			}
		})
	}
}
