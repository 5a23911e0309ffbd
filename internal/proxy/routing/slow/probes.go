package slow

import (
	"fmt"
	"slices"
	"time"
)

// A probe is late if it takes longer than slowFactor times that of another follower, plus slowMargin. Beside a follower
// that responds in 0.5 ms, the limit is thus 12 ms. The margin covers the scheduling delays of a healthy machine.
const (
	slowFactor = 4
	slowMargin = 10 * time.Millisecond
)

// A late probe adds twice the points to a follower's score that a punctual one takes away. So the score grows if more than
// a third of the probes are late. The follower is avoided at maxScore, which takes six late probes in a row, and may
// return at 0, which takes twelve punctual ones. A probe that says nothing only lets old points fade.
const (
	latePoints     = 8
	punctualPoints = 4
	fadingPoints   = 1
	maxScore       = 6 * latePoints
)

// rememberedProbes is how many of a follower's probes make up its usual duration.
const rememberedProbes = 8

// probeHistory is what the probes of one follower have shown.
type probeHistory struct {
	score int
	took  []time.Duration // of the latest probes that have ended, the newest last
}

func (h *probeHistory) remember(took time.Duration) {
	h.took = append(h.took, took)
	if len(h.took) > rememberedProbes {
		h.took = h.took[1:]
	}
}

// usual returns the mean duration of the latest probes, or the newest one if that is longer. A follower that is slow
// itself sometimes responds at once, and must not set the standard for the others then.
func (h *probeHistory) usual() time.Duration {
	var sum time.Duration
	for _, took := range h.took {
		sum += took
	}
	return max(sum/time.Duration(len(h.took)), h.took[len(h.took)-1])
}

// probeState is where a follower's probe stands in a round. The zero value means that the probe has failed, which says
// nothing about speed.
type probeState struct {
	Response     // empty unless it has responded
	hasResponded bool
	sentAt       time.Time
	age          time.Duration // how long it has taken, or has been in flight so far
	isLinkBusy   bool          // other data kept arriving from the follower meanwhile
	traffic      int64         // the bytes that have come from the follower since the last round
}

// mayBeQueued reports whether the probe may only be waiting behind other data from its follower. It would do so at any
// follower that took over the streams, so it says nothing. Traffic is no excuse if the faster follower has as much.
func (p probeState) mayBeQueued(faster probeState) bool {
	return p.isLinkBusy && p.traffic > 2*faster.traffic
}

// round has the probes that went to all followers at the same time, by the follower's id.
type round map[string]probeState

// fastestAlternative returns the follower that sets the standard for the probe of f, and the duration above which that
// probe is late. It returns nil if no alternative to f has responded in the round.
func (j *judge) fastestAlternative(f *follower, r round) (fastest *follower, limit time.Duration) {
	for _, other := range j.followers {
		if !isAlternative(other, f) || !r[other.id].hasResponded {
			continue
		}
		if fastest == nil || other.probes.usual() < fastest.probes.usual() {
			fastest = other
		}
	}
	if fastest == nil {
		return nil, 0
	}
	return fastest, slowFactor*fastest.probes.usual() + slowMargin
}

// judgeRound changes the scores by a round that has ended. The durations of its responses must have been remembered.
func (j *judge) judgeRound(r round, now time.Time) {
	for _, f := range j.followers {
		probe := r[f.id]
		faster, limit := j.fastestAlternative(f, r)
		isLate := faster != nil && j.isJudged(f) && probe.age > limit
		switch {
		case isLate && !probe.mayBeQueued(r[faster.id]):
			j.countLateProbe(f, faster, probe, now)
		case f.isAvoided() && !probe.hasResponded:
			// Only a response shows that it has recovered.
		case isLate:
			f.probes.score = max(f.probes.score-fadingPoints, 0)
		default:
			f.probes.score = max(f.probes.score-punctualPoints, 0)
		}
		j.judgeLag(f, r, now)
	}
}

func (j *judge) countLateProbe(f, faster *follower, probe probeState, now time.Time) {
	f.probes.score = min(f.probes.score+latePoints, maxScore)
	if f.probes.score < maxScore {
		return
	}
	// The round does not wait for a late probe, so an earlier one may show better how slow the follower is.
	longest := slices.Max(append([]time.Duration{probe.age}, f.probes.took...))
	v := Verdict{Probes, fmt.Sprintf("probes wait up to %s for it, and %s for %s", formatMillis(longest), formatMillis(faster.probes.usual()), faster.name)}
	if f.isAvoided() {
		f.verdict = v
		return
	}
	j.avoid(f, faster, v, now)
}

// hasSuspect reports whether a follower that still gets reads has had a late probe recently.
func (j *judge) hasSuspect() bool {
	return slices.ContainsFunc(j.followers, func(f *follower) bool { return f.probes.score > 0 && !f.isAvoided() })
}

func formatMillis(d time.Duration) string {
	ms := d.Seconds() * 1000
	if ms < 10 {
		return fmt.Sprintf("%.1f ms", ms)
	}
	return fmt.Sprintf("%.0f ms", ms)
}
