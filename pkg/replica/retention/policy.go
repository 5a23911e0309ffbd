// Package retention decides which records a cluster gives up, and how fast a node removes their files (I18 in
// replica's DESIGN.md). The replica carries the decisions out.
package retention

import (
	"time"

	"github.com/logd-io/logd/pkg/commitlog"
)

const (
	// clockTolerance is how far the clocks of voters may lie from the leader's, and
	// how far in the future a stamp may be that still counts.
	clockTolerance = time.Minute
	// ageSteps and the bounds after it say how often age moves the lowest offset:
	// each time is an entry of the log.
	ageSteps   = 100
	minAgeStep = time.Second
	maxAgeStep = 10 * time.Minute
)

// Limits says what the cluster keeps. Zero is no limit.
type Limits struct {
	// Age is how long ago a batch was taken by its leader, whose clock stamped it.
	Age time.Duration
	// Bytes is what the segment files of the leader's log take on its disk,
	// preallocated space included. The newest segment is kept whatever it takes.
	// Segments and checkpoints of other nodes lie elsewhere; replica's DESIGN.md says by how
	// much a node's disk may exceed it.
	Bytes int64
}

// Log is what a decision about retention looks at.
type Log interface {
	Lowest() uint64
	OffsetWithin(bytes int64) uint64
	Expired(cutoff, future int64, was commitlog.Expiry) (commitlog.Expiry, error)
}

// Policy decides what the cluster gives up. It is the leader's, and begins anew
// with each leadership.
type Policy struct {
	Limits
	expiry commitlog.Expiry
	aged   time.Time // when age moved the lowest offset last
}

// Decide returns the lowest offset to be kept, as things are now; it is log's own
// when nothing may go. clock says that now can be trusted: without it nothing
// ages. An error is about age alone.
func (p *Policy) Decide(log Log, now time.Time, clock bool) (lowest uint64, err error) {
	lowest = log.Lowest()
	if p.Bytes > 0 {
		lowest = max(lowest, log.OffsetWithin(p.Bytes))
	}
	if p.Age <= 0 {
		return lowest, nil
	}
	if !clock {
		p.expiry = commitlog.Expiry{} // what was found by a clock that is doubted now
		return lowest, nil
	}
	p.expiry, err = log.Expired(now.Add(-p.Age).UnixNano(), now.Add(clockTolerance).UnixNano(), p.expiry)
	step := min(max(p.Age/ageSteps, minAgeStep), maxAgeStep)
	since := now.Sub(p.aged)
	if p.expiry.Below > lowest && (since >= step || since < 0) {
		lowest, p.aged = p.expiry.Below, now
	}
	return lowest, err
}
