package dispatch

import (
	"cmp"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/wire/record"
)

// ordinary ranks the jobs without a priority behind all priorities.
const ordinary = record.LastPriority + 1

// pickUrgent takes the due jobs that have a priority.
func (p *pick) pickUrgent() {
	for hasTaken := true; hasTaken && p.wantsMore(); {
		hasTaken = false
		for _, j := range p.dueUrgent() {
			// A job whose lease has expired may crash its worker, so it gets the next response to itself. This response
			// must end here, or less urgent jobs would overtake it.
			needsOwnResponse := j.Expiries > 0 && len(p.deliveries) > 0
			if needsOwnResponse || p.yieldsToOtherPartition(j.Priority()) {
				p.isClosed = true
			}
			if !p.wantsMore() || !p.hasFreeLease() {
				return
			}
			if p.take(j) {
				hasTaken = true
			}
		}
		if hasTaken && p.wantsMore() {
			// Some may have been blocked or cancelled. Ordinary jobs must not pass the urgent ones behind them.
			p.rc.lookAhead = entry.MaxMarks
		}
	}
	if p.yieldsToOtherPartition(ordinary) {
		p.isClosed = true
	}
}

// yieldsToOtherPartition reports whether the response must end before a job of that priority, because another partition has a more
// urgent one. A response has the jobs of only one partition.
func (p *pick) yieldsToOtherPartition(priority record.Priority) bool {
	return len(p.deliveries) > 0 && p.rc.priorityElsewhere != 0 && p.rc.priorityElsewhere < priority
}

// dueUrgent returns the most urgent of the due jobs, by priority and offset.
func (p *pick) dueUrgent() (due []*jobs.Job) {
	if p.summary.Counts[jobs.Scheduled] > 0 && !p.isStrict() {
		due = p.appendDue(due, p.tableToScan().Urgent)
	}
	if !p.table.HasReturned() {
		return due
	}
	table := p.tableToScan()
	for priority := record.Priority(1); priority <= record.LastPriority; priority++ {
		due = p.appendDue(due, table.Returned(priority))
	}
	slices.SortFunc(due, func(a, b *jobs.Job) int {
		return cmp.Or(cmp.Compare(a.Priority(), b.Priority()), cmp.Compare(a.Offset, b.Offset))
	})
	// Each scan has stopped at this number. A job beyond it could overtake a more urgent one that its scan has not reached.
	return due[:min(len(due), p.scanLimit())]
}

// hasUnnoticedPriority reports whether only its record shows that a job has a priority. That happens in a queue that was created
// or rewound after the append.
func hasUnnoticedPriority(j *jobs.Job, rec stored) bool {
	_, priority := rec.due.Split()
	return j.State == jobs.Fresh && j.Since == 0 && j.Failures == 0 && priority != 0
}

// redriveTime returns the Time of a mark that makes a job due now. For a dead job with a priority, that time stands for the
// priority, since the mark replaces both times of its row.
func (r *round) redriveTime(offset record.Offset, now record.Millis) record.Millis {
	if j := r.table.Get(offset); j.Priority() != 0 {
		return j.Priority().Stored()
	}
	return now
}

// urgency returns the priority of the queue's most urgent due job, or ordinary. It also returns when a more urgent job may become
// due through time alone, because a delay or a lease ends, or zero if none can.
func (r *round) urgency() (best record.Priority, changesAt time.Time) {
	best = ordinary
	for j := range r.table.Urgent {
		if r.pending[j.Offset] == 0 {
			best = j.Priority()
			break
		}
	}
	changeBy := func(at time.Time) {
		if changesAt.IsZero() || at.Before(changesAt) {
			changesAt = at
		}
	}
	hasReturned := r.table.HasReturned()
	for priority := record.Priority(1); hasReturned && priority < best; priority++ {
		for j := range r.table.Returned(priority) {
			if j.State == jobs.Delayed && j.Time > r.millis() {
				changeBy(r.monotonic(j.Time))
				changeBy(r.now.Add(reviewInterval)) // the time of jobs may jump ahead
				break
			}
			// A job that waits for another partition must not keep the turn from it.
			if until := r.waiters[j.Offset].seenAt.Add(waiterRankTime); r.now.Before(until) {
				changeBy(until)
			} else if r.pending[j.Offset] == 0 {
				best = priority
				break
			}
		}
	}
	if r.table.Summary().Counts[jobs.Leased] > 0 && !r.Consumer.Paused {
		changeBy(cmp.Or(r.reviewAt, r.now)) // no review has seen the leases of an earlier leader yet
	}
	return best, changesAt
}
