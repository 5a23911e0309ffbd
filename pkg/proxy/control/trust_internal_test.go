package control

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// Failed and answered requests decide when a follower is ejected.
func TestTrust(t *testing.T) {
	const base = 500 * time.Millisecond
	type step struct {
		after   time.Duration
		fails   int
		answers int           // the number of answers after the failures
		ejected time.Duration // how long the follower stays ejected after this step; 0: it is in use
	}
	const s = time.Second
	for _, c := range []struct {
		name  string
		steps []step
	}{
		{"a failure is a failure of the request", []step{{fails: 1}}},
		{"two are bad luck", []step{{fails: 2}}},
		{"three in a row are the node's", []step{{fails: 3, ejected: base}}},
		{"however long it takes, while it is not too long", []step{{fails: 1}, {after: 29 * s, fails: 1}, {after: 29 * s, fails: 1, ejected: base}}},
		{"half a minute apart they have nothing to do with each other", []step{{fails: 2}, {after: 31 * s, fails: 2}, {after: 31 * s, fails: 2}}},
		{"an answer between them speaks for the node", []step{{fails: 2}, {answers: 1}, {fails: 2}, {answers: 1}, {fails: 2}}},
		{"so one that is flawed, and answers most, stays", []step{
			{fails: 1, answers: 9}, {fails: 1, answers: 9}, {fails: 1, answers: 9}, {fails: 1, answers: 9}, {fails: 1, answers: 9}, {fails: 1, answers: 9},
		}},
		{"hundreds are one ejection", []step{{fails: 500, ejected: base}}},
		{"requests that were in flight do not lengthen the ejection", []step{{fails: 3, ejected: base}, {after: base / 2, fails: 50, ejected: base / 2}}},
		{"after the ejection it is in use", []step{{fails: 3, ejected: base}, {after: base}}},
		{"and on trial: one failure more and it is ejected for longer", []step{
			{fails: 3, ejected: base}, {after: base, fails: 1, ejected: 2 * base}, {after: 2 * base, fails: 1, ejected: 4 * base},
		}},
		{"but never longer than ten seconds", []step{
			{fails: 3, ejected: base}, {after: base, fails: 1, ejected: s}, {after: s, fails: 1, ejected: 2 * s}, {after: 2 * s, fails: 1, ejected: 4 * s},
			{after: 4 * s, fails: 1, ejected: 8 * s}, {after: 8 * s, fails: 1, ejected: 10 * s}, {after: 10 * s, fails: 1, ejected: 10 * s},
		}},
		{"an answer ends the trial, but the next ejection is not the first", []step{
			{fails: 3, ejected: base}, {after: base, answers: 1}, {fails: 2}, {fails: 1, ejected: 2 * base},
		}},
		{"half a minute without a failure, and it was nothing", []step{
			{fails: 3, ejected: base}, {after: base, answers: 1}, {after: 30 * s, fails: 2}, {fails: 1, ejected: base},
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			var tr trust
			var answers int64
			now := time.Unix(1_000_000, 0)
			for i, step := range c.steps {
				now = now.Add(step.after)
				for range step.fails {
					tr.fail(now, answers, base)
				}
				answers += int64(step.answers)
				require.Equal(t, step.ejected > 0, tr.isEjected(now), "step %d: %+v", i, tr)
				if step.ejected > 0 {
					require.Equal(t, step.ejected, tr.ejectedUntil.Sub(now), "step %d", i)
				}
			}
		})
	}
}
