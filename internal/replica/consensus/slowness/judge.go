package slowness

import (
	"cmp"
	"fmt"
	"math/bits"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/replica/consensus/election"
)

const (
	// A leader is slow if it lost at least minLost of its last window comparisons with one follower. The rule counts
	// comparisons and not time, so a pause of any length, such as a laptop's sleep, costs at most one.
	window  = 30
	minLost = 20

	// Cooldown is the least time between two handovers of slow leaders in one cluster.
	Cooldown = 10 * time.Minute
	// Rest is how long a node that has handed over is no successor. It is several cooldowns long, so that a cause which
	// follows the leader cannot send leadership round and round.
	Rest = time.Hour
	// firstRetry is the pause after a transfer that failed. It doubles up to Cooldown, because each attempt holds up writes.
	firstRetry = 15 * time.Second
)

// Follower is what a leader knows of another voter.
type Follower struct {
	ID string
	// Report is its last report, and ReportedAt the time of its last response. Report is nil if the follower has just
	// started, or its version sends none.
	Report     *Report
	ReportedAt time.Time
	// IsResponding is true if it has just responded, and KeepsUp if it also has what was committed a second ago.
	IsResponding, KeepsUp bool
	// HasTrouble is true if its disk is below its reserve, or it cannot connect to some voter.
	HasTrouble bool
}

// Observation is a leader's knowledge at one moment.
type Observation struct {
	Now       time.Time
	Term      uint64
	Leader    Reading
	Followers []Follower // all other voters
}

// Verdict is the result of Judge.Observe. Its zero value says that the leader is not slow.
type Verdict struct {
	Cause Cause
	// Evidence compares the leader with a follower, for people.
	Evidence string
	// Successor is the voter that should lead now. If it is "", Obstacle says why the slow leader stays.
	Successor, Obstacle string
}

// Judge decides when a slow leader hands over. A node keeps one for as long as it runs, since the cooldown outlasts
// terms. Its zero value is ready. It is not safe for concurrent use.
type Judge struct {
	term      uint64             // the term that the next three fields describe
	histories map[string]history // by the follower's id
	attempts  int                // transfers that this node has started in term; all of them have failed
	retryAt   time.Time

	attemptedAt   time.Time // when this node last started a transfer, in any term
	cooldownUntil time.Time // the end of the cooldown of earlier terms' handovers
}

// history holds the outcomes of the leader's last comparisons with one follower.
type history struct {
	cpu, disk outcomes
	// unreported stands in for both if the follower's version sends no reports. Such a follower wins by keeping up.
	unreported outcomes
}

// outcomes has a bit for each comparison, set if the leader lost it. The lowest bit is the newest.
type outcomes uint32

func (o outcomes) with(isLost bool) outcomes {
	o = o << 1 & (1<<window - 1)
	if isLost {
		o |= 1
	}
	return o
}

func (o outcomes) isLasting() bool { return bits.OnesCount32(uint32(o)) >= minLost }

// isOngoing reports whether the leader has been slow for long enough, and still is.
func (o outcomes) isOngoing() bool { return o.isLasting() && o&1 == 1 }

// Observe compares the leader with each follower, and decides. The leader calls it after each reading of its Meter.
func (j *Judge) Observe(o Observation) Verdict {
	if o.Term != j.term {
		j.beginTerm(o.Term)
	}
	j.compare(o)
	j.learnCooldown(o.Followers)
	v := j.diagnose(o.Leader, o.Followers)
	if v.Cause == "" {
		return v
	}
	successor, obstacle := j.choose(o)
	if obstacle != "" {
		v.Obstacle = obstacle
		return v
	}
	v = j.diagnose(o.Leader, []Follower{successor}) // so that the evidence is about the successor
	v.Successor = successor.ID
	return v
}

// beginTerm forgets the evidence of an earlier term.
func (j *Judge) beginTerm(term uint64) {
	if j.attempts > 0 {
		// The last attempt has ended that term, even if it reported a timeout.
		j.extendCooldown(j.attemptedAt.Add(Cooldown))
	}
	j.term = term
	j.histories = nil
	j.attempts = 0
	j.retryAt = time.Time{}
}

// compare adds an outcome to each follower's history.
func (j *Judge) compare(o Observation) {
	histories := make(map[string]history, len(o.Followers)) // without the voters that were removed
	for _, f := range o.Followers {
		h := j.histories[f.ID]
		isComparable := o.Leader.IsSettled && f.IsResponding && f.Report != nil
		h.cpu = h.cpu.with(isComparable && isStarved(o.Leader.Speed, f.Report.Speed))
		// A second without a sync says nothing about the disk. To count it would either multiply one slow sync, or
		// acquit a slow disk that gets few writes.
		if o.Leader.HasSynced {
			h.disk = h.disk.with(isComparable && hasSlowDisk(o.Leader.Speed, f.Report.Speed))
		}
		h.unreported = h.unreported.with(f.Report == nil && f.KeepsUp)
		histories[f.ID] = h
	}
	j.histories = histories
}

// learnCooldown adopts the cooldowns that the followers report. The node that handed over is one of them, so its
// successor learns of the cooldown, and passes it on to later leaders in turn.
func (j *Judge) learnCooldown(followers []Follower) {
	for _, f := range followers {
		if f.Report != nil && f.Report.Cooldown > 0 {
			j.extendCooldown(f.ReportedAt.Add(min(f.Report.Cooldown, Cooldown)))
		}
	}
}

func (j *Judge) extendCooldown(until time.Time) {
	if until.After(j.cooldownUntil) {
		j.cooldownUntil = until
	}
}

// diagnose returns the cause and the evidence if the leader has been far slower than some follower for long enough.
func (j *Judge) diagnose(leader Reading, followers []Follower) (v Verdict) {
	for _, f := range followers {
		switch h := j.histories[f.ID]; {
		case f.Report == nil:
		case h.cpu.isLasting():
			evidence := fmt.Sprintf("it waits %v for a CPU, and %s %v", rounded(leader.Late), f.ID, rounded(f.Report.Late))
			return Verdict{Cause: Starved, Evidence: evidence}
		case h.disk.isLasting():
			evidence := fmt.Sprintf("it takes %v for a sync, and %s %v", rounded(leader.Sync), f.ID, rounded(f.Report.Sync))
			v = Verdict{Cause: SlowDisk, Evidence: evidence}
		}
	}
	return v
}

func rounded(d time.Duration) time.Duration { return d.Round(100 * time.Microsecond) }

// The obstacles of a Verdict.
const (
	InCooldown  = "a slow leader has handed over in the last 10 minutes"
	AwaitsRetry = "its last transfer failed, and it will try again"
	NoMajority  = "the other voters that are fast and up to date are no majority"
	NoSuccessor = "no faster voter is healthy and has gone an hour without handing over"
)

// choose returns the successor of a slow leader, or else the reason why there is none.
func (j *Judge) choose(o Observation) (successor Follower, obstacle string) {
	var candidates []Follower
	fast := 0
	for _, f := range o.Followers {
		switch h := j.histories[f.ID]; {
		case !f.KeepsUp:
		case h.unreported.isOngoing():
			fast++
		case h.cpu.isOngoing() || h.disk.isOngoing():
			fast++
			if f.Report != nil && f.Report.CanLead && !f.HasTrouble {
				candidates = append(candidates, f)
			}
		}
	}
	switch {
	case o.Now.Before(j.cooldownUntil):
		return Follower{}, InCooldown
	case o.Now.Before(j.retryAt):
		return Follower{}, AwaitsRetry
	case fast < election.Quorum(len(o.Followers)+1):
		// Each commit would still wait for a slow node. Worse, a leader survives its own slow disk, but loses its
		// lease if it depends on a follower that has one.
		return Follower{}, NoMajority
	case len(candidates) == 0:
		return Follower{}, NoSuccessor
	}
	slices.SortStableFunc(candidates, func(a, b Follower) int {
		return cmp.Compare(delayAsLeader(o.Leader.Speed, a.Report.Speed), delayAsLeader(o.Leader.Speed, b.Report.Speed))
	})
	return candidates[j.attempts%len(candidates)], "" // the fastest, and after a failure the next one
}

// Attempt records that the leader starts a transfer. Call it before the transfer, whose outcome the caller may never
// learn. The attempt counts as failed for as long as Observe sees the same term, and as a handover otherwise.
func (j *Judge) Attempt(now time.Time) {
	const maxDoublings = 6 // enough to reach Cooldown
	j.attemptedAt = now
	j.retryAt = now.Add(min(firstRetry<<min(j.attempts, maxDoublings), Cooldown))
	j.attempts++
}

// Report returns what this node tells its leader. isHealthy says whether anything else keeps it from leading.
func (j *Judge) Report(now time.Time, r Reading, isHealthy bool) Report {
	report := Report{Speed: r.Speed, CanLead: isHealthy && r.IsSettled}
	if now.Before(j.cooldownUntil) {
		report.Cooldown = j.cooldownUntil.Sub(now)
	}
	if since := now.Sub(j.attemptedAt); !j.attemptedAt.IsZero() && since < Rest {
		report.CanLead = false
		report.Cooldown = max(report.Cooldown, Cooldown-since)
	}
	return report
}
