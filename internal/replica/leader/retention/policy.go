package retention

import (
	"time"

	"github.com/logd-io/logd/internal/base/clock"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/commitlog"
)

const (
	// The age limit advances the lowest position at most once per Age/ageSteps, because each advance costs an entry in
	// the log. That interval is clamped to [minAgeStep, maxAgeStep].
	ageSteps   = 100
	minAgeStep = time.Second
	maxAgeStep = 10 * time.Minute
)

// Limits says what the cluster keeps. Zero is no limit.
type Limits struct {
	// Age limits the age of a batch, counted from the timestamp that its leader gave it.
	Age time.Duration
	// Bytes limits the stored bytes of the topics without a retention of their own. A Planner applies it.
	Bytes int64
}

// Log is the part of the log that a Policy reads. Its numbers are positions, untyped as in commitlog.
type Log interface {
	Lowest() uint64
	// Expired returns the position below which all records were appended before cutoff. That must be true for the
	// records of every topic, also for those below Lowest (I35).
	Expired(cutoff, future int64, prev commitlog.Expiry) (commitlog.Expiry, error)
}

// Policy decides which records have reached an age. Only the leader has a Policy, and it starts with a new one each
// time it becomes leader.
type Policy struct {
	Limits
	expiry      commitlog.Expiry
	cutoff      int64     // of the search that found expiry
	lastAgeStep time.Time // when age last moved the lowest position
}

// Decide is DecideAt for a clock without gaps. Unless trustClock is set, no record expires by age.
func (p *Policy) Decide(log Log, now time.Time, trustClock bool) (lowest record.Position, err error) {
	return p.DecideAt(log, clock.Time{Now: now, IsInDoubt: !trustClock})
}

// DecideAt returns the lowest position to keep, which is log.Lowest() if no record may be deleted. The result is safe
// also with an error.
func (p *Policy) DecideAt(log Log, now clock.Time) (lowest record.Position, err error) {
	lowest = record.Position(log.Lowest())
	if p.Age <= 0 {
		return lowest, nil
	}
	if now.IsInDoubt {
		p.expiry = commitlog.Expiry{} // the expiry was computed with a clock that is now in doubt
		return lowest, nil
	}
	cutoff := now.Cutoff(p.Age).UnixNano()
	if cutoff < p.cutoff {
		p.expiry = commitlog.Expiry{} // the clock was set back, so the records that seemed old may be young
	}
	p.cutoff = cutoff
	p.expiry, err = log.Expired(cutoff, now.Future().UnixNano(), p.expiry)
	step := min(max(p.Age/ageSteps, minAgeStep), maxAgeStep)
	since := now.Now.Sub(p.lastAgeStep)
	if below := record.Position(p.expiry.Below); below > lowest && (since >= step || since < 0) {
		lowest = below
		p.lastAgeStep = now.Now
	}
	return lowest, err
}

// IsByAge reports whether lowest, a result of Decide, comes from the search by age. Otherwise it is only the log's
// current lowest position.
func (p *Policy) IsByAge(lowest record.Position) bool {
	return lowest <= record.Position(p.expiry.Below)
}

// Reset forgets all earlier decisions, so that the next one searches from the start, and does not pause.
func (p *Policy) Reset() { *p = Policy{Limits: p.Limits} }
