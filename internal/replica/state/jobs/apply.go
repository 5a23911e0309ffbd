package jobs

import (
	"math"

	"github.com/logd-io/logd/internal/wire/record"
)

// Verdict is the decision on a mark.
type Verdict uint8

// The verdicts. Only the first two change the table.
const (
	Accepted     Verdict = iota
	KeyTaken             // the job is blocked instead of leased
	AlreadyDone          // the job is finished or dead
	Stale                // the job's state does not fit the action
	NotDelivered         // no worker can have received the job
	Full                 // the cluster has too many rows
)

// Rules are the circumstances of a mark.
type Rules struct {
	record.QueueConfig
	Quota
	End      record.Offset // the topic's next offset
	Window   record.Offset // jobs below it may have had leases in format 2
	Letter   record.Offset // the offset of the dead letter that comes with the mark
	Budget   int           // how many rows a Skip, Purge or Forget may drop; the leader repeats it for the rest (M1)
	AnyOrder bool          // fresh jobs need not be taken in order
	HasPins  bool          // the jobs from FirstPin on have their records, so no Skip drops them
	FirstPin record.Offset
}

// IsStalled reports whether a queue has rows of fresh jobs, and runs none. It gets one lease beyond the limit, since only
// leases free such rows.
func (n *Counts) IsStalled() bool { return n[Fresh] > 0 && n[Leased]+n[Ready]+n[Delayed] == 0 }

// Effect is what a mark has done.
type Effect struct {
	Verdict Verdict
	Dropped int             // rows that count against Rules.Budget
	Skipped uint64          // unfinished jobs whose records are deleted, erased or compacted
	Letters record.Offset   // dead jobs were forgotten, whose letters lie below this offset
	Settled []record.Offset // the letters of the dead jobs that were cancelled, redriven or erased; see Table.Settle
}

func isBulk(a record.Action) bool { return a == record.Skip || a == record.Purge || a == record.Forget }

// isScheduling reports whether a mark only copies a due time from a record. That is valid in any order.
func isScheduling(m *record.Mark) bool {
	return m.Action == record.Delay && m.Key == 0 && m.Attempt == 1
}

// Judge returns the verdict on a mark of the right epoch, and changes nothing.
func (t *Table) Judge(m *record.Mark, r *Rules) Verdict {
	t.mu.Lock()
	defer t.mu.Unlock()
	j, own := t.find(m.Offset)
	return t.judge(&j, own, m, r)
}

func (t *contents) judge(j, own *Job, m *record.Mark, r *Rules) Verdict {
	isByOperator := m.Action == record.Cancel || m.Action == record.Redrive
	mayBeAnywhere := isByOperator || isScheduling(m) || r.AnyOrder
	switch {
	case m.Action == record.Forget, isBulk(m.Action) && m.Offset <= r.End:
		return Accepted
	case m.Offset >= r.End, !mayBeAnywhere && m.Offset >= max(t.next+record.Offset(r.MaxOpen), r.Window):
		// A made-up receipt would otherwise finish a job that no worker has run, or one that is not even appended.
		return NotDelivered
	case j.State == Finished, j.State == Dead && !isByOperator:
		// This verdict refuses the mark's whole group, so a job gets no second output and no second letter (D1).
		return AlreadyDone
	case !t.fits(j, m, r):
		return Stale
	}
	v := Accepted
	if m.Action == record.Lease && r.ByKey && t.isKeyTaken(m.Key, j.Offset) {
		// The leader may have picked the job before by_key was set. The lease would give the key two workers (Q2).
		v = KeyTaken
	}
	// Only a fresh job can need a new row. Limiting other marks would keep a full table from draining (Q4).
	if j.State == Fresh && !t.hasSpace(own, m, v, r) {
		return Full
	}
	return v
}

// fits reports whether the action applies to a job in j's state (Q1, Q2).
func (t *contents) fits(j *Job, m *record.Mark, r *Rules) bool {
	switch m.Action {
	case record.Done, record.Cancel:
		// Any receipt finishes the job. Otherwise work that outlasts its lease would be repeated until the job is dead.
		return true
	case record.Redrive:
		return j.State != Leased && j.State != Ready && j.State != Blocked
	case record.Retry, record.GiveUp:
		// These marks of format 2 have no lease number. The attempt keeps a repeated one from counting twice.
		return m.Attempt == j.Attempt()
	case record.Adopt:
		// Once the job has had a replicated lease, a receipt from format 2 must not take it back (Q1).
		return m.Attempt == j.Attempt() && j.Lease == 0 && j.State != Scheduled
	case record.Extend, record.Release, record.Fail, record.Bury:
		// A Release keeps the attempt, so only the number stops a late worker from ending its successor's lease (Q1).
		return m.Attempt == j.Attempt() && j.State == Leased && j.Lease == m.Term
	default:
		if j.State == Fresh && !r.AnyOrder && !isScheduling(m) {
			if first, _ := t.first(Fresh, 0); first.Offset != j.Offset {
				// The key of an earlier fresh job is unknown, so this job could overtake it (Q2).
				return false
			}
		}
		switch {
		case m.Attempt != j.Attempt(), j.State == Leased:
			// Another mark has changed the job since the leader picked it.
			return false
		case m.Action == record.Delay:
			return j.State == Fresh
		case m.Action == record.Lease:
			// max_in_flight may have been lowered while the mark was in flight.
			return t.counts[Leased] < uint64(r.MaxOpen)
		}
		return true
	}
}

// hasSpace reports whether the quota permits a mark for a fresh job.
func (t *contents) hasSpace(own *Job, m *record.Mark, v Verdict, r *Rules) bool {
	isFirst := m.Offset == t.next || own != nil && own.Offset == m.Offset
	switch {
	case own != nil && own.Link == own.Offset+1:
		return true
	case m.Action == record.Done, m.Action == record.Cancel:
		// Finishing a job amid fresh ones splits their range, which takes a row.
		return isFirst || r.canAdd()
	case m.Action == record.Lease && v == Accepted:
		return r.CanLease(t.rows) || t.counts.IsStalled()
	case m.Action == record.Block, v == KeyTaken:
		return r.CanBlock()
	case m.Action == record.Adopt, m.Action == record.Retry, m.Action == record.GiveUp:
		return r.canAdd()
	}
	return r.CanWait(1)
}

// Apply carries out a mark of the right epoch.
func (t *Table) Apply(m *record.Mark, r *Rules) Effect {
	t.mu.Lock()
	defer t.mu.Unlock()
	j, own := t.find(m.Offset)
	v := t.judge(&j, own, m, r)
	switch {
	case v > KeyTaken:
		return Effect{Verdict: v}
	case m.Action == record.Forget:
		e := t.forget(m.Offset, r.Budget)
		e.Dropped += t.settled.dropBelow(m.End, r.Budget-e.Dropped)
		return e
	case m.Action == record.Skip && r.HasPins:
		// Pinned jobs lie below the floor, but still have their records. Skipping them would break keep_unfinished.
		return t.dropBelow(min(m.Offset, r.FirstPin), true, r.Budget)
	case isBulk(m.Action):
		return t.dropBelow(m.Offset, m.Action == record.Skip, r.Budget)
	}
	end := j.Offset + 1
	if m.Action == record.Cancel {
		// The range ends with the job's row, since only that row is cut. Beyond the topic's end it would finish future
		// jobs.
		end = max(end, min(m.End, j.End(), r.End))
	}
	e := Effect{Verdict: v}
	if j.State == Dead {
		e.Settled = []record.Offset{j.Link}
	}
	j.change(m, r.Letter, r.ByKey && m.Key != 0 && t.isKeyTaken(m.Key, j.Offset))
	if j.State == Dead {
		// After a restore or a promotion, the letter may have the offset of a lost one that was settled.
		t.settled.remove(j.Link)
	}
	t.pass(j.Offset, end)
	if own != nil {
		t.cut(own, j.Offset, end)
	}
	if j.State != Finished {
		t.insert(j)
	}
	if own != nil && (j.State >= Blocked || j.Key != own.Key) {
		// The job has given up its key. Nothing else wakes the jobs that wait for it. A retry keeps the key (Q2).
		t.passKeyOn(own)
	}
	if m.Action == record.Cancel && m.Expired {
		e.Skipped = uint64(end - j.Offset)
	}
	return e
}

// change is the transition of a job that judge has accepted.
func (j *Job) change(m *record.Mark, letter record.Offset, isKeyTaken bool) {
	j.Link = 0
	switch a := m.Action; {
	case a == record.Done, a == record.Cancel:
		j.State = Finished
	case isKeyTaken && a == record.Delay:
		// The row keeps the due time, or the job would run as soon as it gets its key.
		j.State = Blocked
		j.Key = m.Key
		j.Time = m.Time
	case isKeyTaken && (a == record.Lease || a == record.Block):
		j.State = Blocked
		j.Key = m.Key
		j.Time = 0
	case a == record.Lease, a == record.Adopt:
		j.State = Leased
		j.Key = m.Key
		j.Time = m.Time
		j.Lease = m.Term
		j.Worker = m.Worker
		j.Process = m.Process
		j.Duration = m.Duration
	case a == record.Block: // the holder has finished since the leader looked
		j.State = Ready
		j.Key = m.Key
		j.Time = m.Time
	case a == record.Delay && (m.Key != 0 || j.Failures > 0):
		j.State = Delayed
		j.Key = m.Key
		j.Time = m.Time
	case a == record.Redrive && j.State == Delayed:
		j.State, j.Time = Ready, m.Time
	case a == record.Redrive && j.State == Fresh && j.Failures > 0: // a retry from format 2 stays ahead of the later jobs
		j.Link = j.Offset + 1
		j.Time = 0
	case a == record.Delay, a == record.Redrive:
		j.State = Scheduled
		j.Time = m.Time
		j.Since = m.Time
		j.Failures = 0
		j.Expiries = 0
	case a == record.Extend:
		j.Duration = max(j.Duration, m.Duration)
	default:
		j.endAttempt(m, letter)
	}
}

func (j *Job) endAttempt(m *record.Mark, letter record.Offset) {
	j.Worker = 0
	j.Process = 0
	j.Duration = 0
	if m.Action != record.Release {
		// Attempt adds one, and would wrap around at 255.
		j.Failures = min(m.Attempt, math.MaxUint8-1)
		j.setLastError(m.Reason)
		if m.Expired && j.Expiries < math.MaxUint8 {
			j.Expiries++
		}
	}
	switch due := max(m.Time, 1000*record.Millis(m.Due)); {
	case m.Action == record.Bury, m.Action == record.GiveUp:
		j.State = Dead
		j.Time = m.Time
		j.Link = letter
		j.Failures = m.Attempt
	case j.State == Fresh: // a Retry of format 2 does not bring the key
		j.Link = j.Offset + 1
		j.Time = due
	case j.State == Blocked, j.State == Scheduled: // a Retry of format 2 must not give the job a key that another may have
	case due == 0:
		j.State = Ready
	default:
		j.State, j.Time = Delayed, due
	}
}

// passKeyOn gives the key of a removed row to the lowest blocked job. A key has further holders only if they are from
// before by_key was set.
func (t *contents) passKeyOn(from *Job) {
	if !from.hasKey() || from.State == Blocked {
		return
	}
	next := t.firstWithKey(from.Key, Blocked)
	if next == nil {
		return
	}
	// The blocked job must neither run beside another lease of its key, nor overtake an earlier retry (Q2).
	if holder := t.firstWithKey(from.Key, Leased); holder.State != Leased && holder.Offset >= next.Offset {
		j := *next
		j.State = Ready
		if j.Time != 0 {
			j.State = Delayed
		} else if from.State != Delayed {
			j.Time = from.Time // so a busy key lines up behind the other due jobs
		}
		t.remove(next)
		t.insert(j)
	}
}
