package slow

import (
	"fmt"
	"time"

	"github.com/logd-io/logd/internal/wire/record"
)

// A follower with a slow disk, or a slow link to the leader, responds to probes at once but gets records late. Its streams
// are then late too, and every read of a session that has just written waits for it. The setting max_lag does not cover
// that, since it counts records.
//
// A check of the lag takes two probes. The first shows that another follower has a position which this one lacks. The
// second, maxTrail later, shows whether it still does.
const (
	maxTrail = 100 * time.Millisecond
	// minCheckGap is the least time between the beginnings of two checks, so that one long sync fails only a few.
	minCheckGap = 400 * time.Millisecond
	// The follower is avoided when it has failed maxLagStrikes checks in a row, and may return when it has passed as many.
	maxLagStrikes = 5
)

// lagHistory is what the checks of one follower's lag have shown.
type lagHistory struct {
	strikes   int
	checkedAt time.Time // when the last check began

	// While a check awaits its second probe, these name the follower that was ahead, and its position.
	aheadID  string
	position record.Position
}

// judgeLag begins or ends a check of f, if the round has its position.
func (j *judge) judgeLag(f *follower, r round, now time.Time) {
	h := &f.lag
	probe := r[f.id]
	switch {
	case !probe.HasPosition:
	case h.aheadID == "":
		if now.Sub(h.checkedAt) >= minCheckGap {
			j.beginLagCheck(f, r, now)
		}
	case probe.Position >= h.position:
		f.passLagCheck()
	case probe.sentAt.Sub(h.checkedAt) >= maxTrail:
		j.failLagCheck(f, now)
	}
}

func (j *judge) beginLagCheck(f *follower, r round, now time.Time) {
	h := &f.lag
	h.checkedAt = now
	h.position = r[f.id].Position
	for _, other := range j.followers {
		if isAlternative(other, f) && r[other.id].Position > h.position {
			h.aheadID = other.id
			h.position = r[other.id].Position
		}
	}
	if h.aheadID == "" || !j.isJudged(f) {
		f.passLagCheck()
	}
}

func (f *follower) passLagCheck() {
	f.lag.aheadID = ""
	if f.isAvoided() {
		f.lag.strikes = max(f.lag.strikes-1, 0)
	} else {
		f.lag.strikes = 0
	}
}

func (j *judge) failLagCheck(f *follower, now time.Time) {
	ahead := j.find(f.lag.aheadID)
	f.lag.aheadID = ""
	if f.isAvoided() {
		f.lag.strikes = maxLagStrikes
		return
	}
	f.lag.strikes++
	if f.lag.strikes >= maxLagStrikes && ahead != nil && ahead.isUsable {
		j.avoid(f, ahead, Verdict{Lag, fmt.Sprintf("it gets new records more than %s later than %s", formatMillis(maxTrail), ahead.name)}, now)
	}
}

// nextRound returns when the round is due that follows one which began at the given time. That is early if a check of a
// lag awaits its second probe.
func (j *judge) nextRound(began time.Time) time.Time {
	next := began.Add(regularInterval)
	for _, f := range j.followers {
		due := f.lag.checkedAt.Add(maxTrail)
		if f.lag.aheadID != "" && due.After(began) && due.Before(next) {
			next = due
		}
	}
	return next
}
