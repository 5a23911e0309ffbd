// Package slow finds the followers that are much slower than another, so that the proxy reads elsewhere.
//
// A follower is only ever compared with other followers, at the same time and on the same work. The durations of
// clients' calls are never compared: a long poll, a wait for a position or a read from the bucket would make a healthy
// node look slow. If all followers are slow, or the proxy itself is, none stands out and none is avoided.
//
// The judge decides, without a clock or I/O. The Monitor sends the probes, and feeds the judge.
// pkg/proxy/DESIGN.md gives the reasons for the rules.
package slow

import (
	"slices"
	"time"

	"github.com/logd-io/logd/internal/base/wait"
)

// Reason says how a follower is slow. Its values are labels of a metric.
type Reason string

// The ways in which a follower can be slow.
const (
	// Probes: it responds late to a call that needs no work. It is frozen, starved of CPU, or behind a slow network.
	Probes Reason = "probes"
	// Reads: another follower responds first to the reads that it got earlier. Its disk is slow to read.
	Reads Reason = "reads"
	// Lag: it gets new records much later than another follower. Its disk, or its link to the leader, is slow.
	Lag Reason = "lag"
)

// Reasons lists all reasons.
func Reasons() []Reason { return []Reason{Probes, Reads, Lag} }

// Verdict says why a follower is avoided.
type Verdict struct {
	Reason Reason
	// Evidence is the latest measurement against the follower, as a sentence for operators.
	Evidence string
}

const (
	// firstPause is the least time for which a follower is avoided. It doubles with each relapse, up to maxPause. So a
	// follower that is only slow under load, and looks healthy while it has none, does not come and go every few seconds.
	firstPause = 5 * time.Second
	maxPause   = 80 * time.Second
	// forgetAfter is how long a follower must have been back before its next pause is firstPause again.
	forgetAfter = 5 * time.Minute
)

// standing is what the routing table says about a follower.
type standing struct {
	id, name string
	isLocal  bool // it is in the proxy's zone
	isUsable bool // it would be in the table, unless it is slow
}

// follower is what the judge knows about a follower.
type follower struct {
	standing
	probes probeHistory
	reads  readHistory
	lag    lagHistory

	verdict    Verdict   // its Reason is empty unless the follower is avoided
	pauseEnd   time.Time // it does not return earlier
	pauses     int       // how often it was avoided since that was last forgotten
	returnedAt time.Time
}

func (f *follower) isAvoided() bool { return f.verdict.Reason != "" }

// judge decides which followers are avoided. The zero value knows no follower.
type judge struct {
	followers []*follower
}

// setFollowers replaces the set of followers. What is known about those that stay is kept.
func (j *judge) setFollowers(all []standing) {
	followers := make([]*follower, len(all))
	for i, s := range all {
		f := j.find(s.id)
		if f == nil {
			f = new(follower)
		}
		f.standing = s
		followers[i] = f
	}
	j.followers = followers
}

// find returns the follower with that id, or nil.
func (j *judge) find(id string) *follower {
	for _, f := range j.followers {
		if f.id == id {
			return f
		}
	}
	return nil
}

// isJudged reports whether the speed of f matters. A follower in another zone is slower by distance alone, and gets no
// reads anyway while the proxy's zone has a follower.
func (j *judge) isJudged(f *follower) bool {
	servesLocally := func(other *follower) bool { return other.isLocal && other.isUsable && !other.isAvoided() }
	return f.isLocal || f.isAvoided() || !slices.ContainsFunc(j.followers, servesLocally)
}

// isAlternative reports whether other could take over the reads of f, and is thus fit for a comparison. A follower in
// another zone is not compared with one in the proxy's zone, which is nearer.
func isAlternative(other, f *follower) bool {
	return other != f && other.isUsable && (f.isLocal || !other.isLocal)
}

// avoid begins a pause for f, which is much slower than the follower faster.
//
// If faster is avoided itself, it may be fast only because it is idle while f does the work of both. To swap the two
// would overload faster in turn, again and again. So faster returns instead, and f is judged afresh beside it.
func (j *judge) avoid(f, faster *follower, v Verdict, now time.Time) {
	if faster.isAvoided() {
		faster.comeBack(now)
		f.forgetEvidence()
		f.probes.score = latePoints // it stays a suspect, so that the next probes follow quickly
		return
	}
	if now.Sub(f.returnedAt) > forgetAfter {
		f.pauses = 0
	}
	f.verdict = v
	f.pauseEnd = now.Add(wait.Doubled(firstPause, f.pauses, maxPause))
	f.pauses++
}

// endPauses lets the followers return whose pause is over, and against which nothing speaks any more. An avoided
// follower gets no reads, so whether these are still slow shows only after its return.
func (j *judge) endPauses(now time.Time) {
	for _, f := range j.followers {
		hasRecovered := f.probes.score == 0 && f.lag.strikes == 0
		if f.isAvoided() && hasRecovered && !now.Before(f.pauseEnd) {
			f.comeBack(now)
		}
	}
}

func (f *follower) comeBack(now time.Time) {
	f.verdict = Verdict{}
	f.returnedAt = now
	f.forgetEvidence()
}

func (f *follower) forgetEvidence() {
	f.probes.score = 0
	f.lag.strikes = 0
	f.reads.strikes = 0
}

// verdicts returns the verdicts on the avoided followers, by their ids.
func (j *judge) verdicts() map[string]Verdict {
	all := map[string]Verdict{}
	for _, f := range j.followers {
		if f.isAvoided() {
			all[f.id] = f.verdict
		}
	}
	return all
}
