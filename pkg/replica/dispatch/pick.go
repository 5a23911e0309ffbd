package dispatch

import (
	"cmp"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/entry"
	"github.com/logd-io/logd/pkg/replica/jobs"
	"github.com/logd-io/logd/pkg/replica/pack"
)

const (
	// maxAnswerBytes is the size at which a response takes no more records.
	maxAnswerBytes = 1 << 20
	// maxScanBytes is how much a pick reads while it holds the queue's lock.
	maxScanBytes = 16 << 20
	// maxSuspects is how many due jobs a pick passes over because they must not share a response or a process, or are evicted.
	maxSuspects = 1024
)

// pick chooses jobs for one receiver. Its methods run with the queue's mu held.
type pick struct {
	*round
	rc *receiver

	deliveries []Delivery
	bytes      int
	isAlone    bool // the delivery must have no company
	leavesJobs bool // jobs are due that only another process may take
	scanned    int
	number     uint64 // of its leases
	free       int    // how many more leases max_in_flight permits
	summary    jobs.Summary

	err      error               // reading a record has failed
	evicted  error               // the record of a job is in the bucket
	unread   [jobs.Finished]bool // the states of such jobs. Later jobs of those states must not overtake them
	limit    error               // a *LimitError that keeps a job from the receiver
	rescanAt time.Time           // when another pick may find more even if nothing else changes; zero: never
	freed    <-chan struct{}     // from queue.changed
}

// pick adds the marks that lease jobs to the receiver, or put them aside. If there are none, it finds what to wait for.
func (r *round) pick(rc *receiver) *pick {
	p := &pick{round: r, rc: rc, summary: r.table.Summary()}
	if r.Consumer.Paused || rc.isReplaced() {
		return p
	}
	// Either number may be too high: the first if a produce has finished a job, the second while a round is being applied.
	p.free = int(r.Consumer.MaxOpen) - min(len(r.leases)-r.finishing, int(p.summary.Counts[jobs.Leased])+r.pendingLeases)
	marks := len(r.marks)
	p.redeliver()
	if len(p.deliveries) == 0 {
		p.alternate()
	}
	if lowest, gone := lostToRetention(p.err); gone {
		p.err = nil
		r.add(r.mark(record.Skip, lowest))
	} else if len(p.deliveries) == 0 && len(r.marks) == marks && p.summary.Rows > int(p.summary.Counts[jobs.Leased]) {
		r.skipDeleted() // a deleted job that waits for its retry would hold its key until then
	}
	if len(r.leases) > 0 {
		p.scheduleRescan(r.reviewAt)
	}
	return p
}

// alternate lets due and fresh jobs take turns, so that a backlog of one kind does not stop the other.
func (p *pick) alternate() {
	if p.isFreshTurn {
		p.pickFresh()
	}
	fresh := len(p.deliveries)
	p.pickDue()
	p.isFreshTurn = fresh == 0 && len(p.deliveries) > 0
	if fresh == 0 {
		p.pickFresh()
	}
	slices.SortFunc(p.deliveries, func(a, b Delivery) int { return cmp.Compare(a.Receipt.Offset, b.Receipt.Offset) })
}

// scheduleRescan requests another pick no later than the given time.
func (p *pick) scheduleRescan(at time.Time) {
	if p.rescanAt.IsZero() || at.Before(p.rescanAt) {
		p.rescanAt = at
	}
}

// wantsMore reports whether the response has space, and the round too, apart from one mark for a Skip.
func (p *pick) wantsMore() bool {
	return p.err == nil && !p.isAlone && len(p.deliveries) < p.rc.max && p.bytes < p.rc.maxBytes && p.scanned < maxScanBytes && p.hasSpace(2)
}

func (r *round) hasSpace(marks int) bool {
	return len(r.marks)+marks <= entry.MaxJobMarks
}

// redeliver delivers again the jobs that the named worker already holds. It does not renew their leases, so a job that keeps
// crashing its worker still uses up its attempts.
func (p *pick) redeliver() {
	if p.rc.worker == 0 {
		return
	}
	var held []*jobs.Job
	for j := range p.table.LeasedTo(p.rc.worker) {
		held = append(held, j)
	}
	for _, j := range held {
		if l := p.leaseOf(j); p.wantsMore() && (l.until.IsZero() || l.isLive(p.now)) {
			if rec, ok := p.read(j.Offset); ok && !rec.isErased() && !rec.isHole {
				p.deliver(j, l, rec)
				m := p.mark(record.Extend, j.Offset)
				m.Attempt, m.Term, m.Duration = j.Attempt(), j.Lease, uint32(p.Consumer.Lease.Milliseconds())
				if m.Duration > j.Duration {
					p.add(m) // as in round.renew
				}
			} else if _, gone := lostToRetention(p.err); gone {
				p.err = nil // a Skip spares leased jobs
			}
		}
	}
}

// isStrict reports whether a job that waits for its retry or its key stops all others. Its mark may still be in flight.
func (p *pick) isStrict() bool {
	n := &p.summary.Counts
	return p.Consumer.MaxOpen == 1 && (n[jobs.Ready]+n[jobs.Delayed]+n[jobs.Blocked] > 0 || len(p.pending) > p.pendingLeases)
}

// pickDue takes the jobs that have been due for longest.
func (p *pick) pickDue() {
	var due []*jobs.Job
	for _, s := range [...]jobs.State{jobs.Ready, jobs.Delayed, jobs.Scheduled} {
		if p.summary.Counts[s] > 0 && p.wantsMore() && (s != jobs.Scheduled || !p.isStrict()) {
			due = p.appendDue(due, p.table.Oldest(s))
		}
	}
	if p.summary.Counts[jobs.Blocked] > 0 && !p.Consumer.ByKey {
		due = p.appendDue(due, p.table.Rows(jobs.Blocked, 0))
	}
	slices.SortFunc(due, func(a, b *jobs.Job) int { return cmp.Or(cmp.Compare(a.Time, b.Time), cmp.Compare(a.Offset, b.Offset)) })
	for _, j := range append(due, p.rc.successors...) {
		if p.wantsMore() && p.pending[j.Offset] == 0 && (j.Expiries == 0 || len(p.deliveries) == 0) && p.hasFreeLease() {
			p.take(j)
		}
	}
}

// appendDue appends enough of the due jobs to fill the response.
func (p *pick) appendDue(due []*jobs.Job, oldest iter.Seq[*jobs.Job]) []*jobs.Job {
	hasIsolated := p.hasIsolated(p.rc.process)
	suspects := 0
	limit := len(due) + max(p.rc.max, p.rc.lookAhead)
	for j := range oldest {
		switch {
		case len(due) == limit || suspects == maxSuspects:
			return due
		case j.State != jobs.Ready && j.Time > p.millis():
			p.scheduleRescan(p.monotonic(j.Time))
			if j.State != jobs.Blocked { // those come by offset
				return due
			}
		case p.pending[j.Offset] > 0 || j.Offset >= p.Topic.Next: // the table may be ahead of the catalog
		case hasIsolated && p.needsIsolation(j):
			suspects++
			p.leavesJobs = true
		case p.hasEvicted && !p.Consumer.ByKey && p.Consumer.MaxOpen > 1 && p.isEvicted(j):
			suspects++
		default:
			due = append(due, j)
		}
	}
	return due
}

// isEvicted requests a job's record if it is in the bucket. A queue without order passes such jobs, so their requests run in parallel.
func (p *pick) isEvicted(j *jobs.Job) bool {
	_, _, err := p.t.topics.Probe(p.Topic, j.Offset)
	if pack.InBucket(err) == nil {
		return false
	}
	p.evicted = cmp.Or(p.evicted, err)
	return true
}

// pickFresh takes fresh jobs in order.
func (p *pick) pickFresh() {
	for p.wantsMore() {
		j, _ := p.table.First(jobs.Fresh, p.nextFresh)
		switch {
		case j.Offset >= p.Topic.Next:
			return
		case p.pending[j.Offset] > 0:
		case p.isStrict():
			p.limit = p.inFlightLimit()
			return
		case !p.hasFreeLease() || !p.take(&j):
			return
		}
		p.nextFresh = max(p.nextFresh, j.Offset+1)
	}
}

func (p *pick) hasFreeLease() bool {
	if p.free <= 0 {
		p.limit = p.inFlightLimit()
	}
	return p.free > 0
}

func (p *pick) inFlightLimit() error {
	return &LimitError{fmt.Sprintf("%s has %d records in flight, as many as its max_in_flight allows", p.rc.name, p.Consumer.MaxOpen)}
}

// take reads a job, and adds the mark that it needs. It returns false if it cannot.
func (p *pick) take(j *jobs.Job) bool {
	if p.unread[j.State] {
		return false
	}
	rec, ok := p.read(j.Offset)
	if pack.InBucket(p.err) != nil && p.Consumer.MaxOpen > 1 {
		p.evicted = p.err
		p.err = nil
		p.unread[j.State] = true
		p.hasEvicted = p.hasEvicted || j.State != jobs.Fresh
	}
	if !ok {
		return false
	}
	m := p.decide(j, rec)
	if j.State == jobs.Fresh && !p.admit(j, m.Action) {
		return false
	}
	if m.Action == record.Lease {
		if p.number == 0 {
			p.number = p.t.newLeaseNumber()
		}
		m.Term, m.Worker, m.Process, m.Duration = p.number, p.rc.worker, p.rc.process, uint32(p.Consumer.Lease.Milliseconds())
		if m.Process != 0 && p.needsIsolation(j) {
			p.isolated[m.Process] = j.Offset
		}
		l := &lease{number: p.number}
		p.setLease(j.Offset, l)
		p.deliver(j, l, rec)
		p.free--
		p.isAlone = j.Expiries > 0
	}
	p.add(m)
	if j.State == jobs.Fresh {
		p.nextFresh = max(p.nextFresh, m.End)
	}
	return true
}

// decide returns the mark for a job that is fresh or due.
func (p *pick) decide(j *jobs.Job, rec stored) record.Mark {
	m := p.mark(record.Lease, j.Offset)
	m.Attempt, m.Key, m.Time = j.Attempt(), keyOf(rec.data), p.millis()
	isOrdered := p.Consumer.ByKey && m.Key != 0
	isRetryAhead := j.State == jobs.Fresh && j.Time > m.Time // a Block would lose that time
	switch {
	case rec.isErased():
		m.Action = record.Cancel
		m.JobChange = record.JobChange{Expired: true}
	case rec.isNoJob():
		m.Action, m.JobChange = record.Cancel, record.JobChange{End: min(rec.next, j.End())}
	case isForeign(rec.data, p.rc.name):
		m.Action = record.Cancel
		m.JobChange = record.JobChange{}
	case isStillScheduled(j, rec, m.Time):
		m.Action = record.Delay
		m.JobChange = record.JobChange{Time: rec.due}
	case j.State == jobs.Blocked: // by_key is off, or the holder's Done precedes this mark
	case isOrdered && !isRetryAhead && (p.table.IsKeyTaken(m.Key, j.Offset) || p.pendingKeys[m.Key] > 0 && j.State < jobs.Leased):
		m.Action = record.Block
	case j.State == jobs.Fresh:
		due := j.Time
		if isOrdered && j.Offset < p.Consumer.WindowEnd {
			due = max(due, p.formerLeasesEnd())
		}
		if due > m.Time {
			m.Action, m.Time = record.Delay, due
		}
	}
	return m
}

// isStillScheduled reports whether only its record shows that a job is not due. So it is in a queue that was created or
// rewound after the append.
func isStillScheduled(j *jobs.Job, rec stored, now record.Millis) bool {
	return j.State == jobs.Fresh && j.Since == 0 && j.Failures == 0 && rec.due > now
}

// admit reports whether the limits permit the row that a fresh job would get, and counts it.
func (p *pick) admit(j *jobs.Job, a record.Action) bool {
	quota := jobs.Quota{Rows: p.Quota.Rows + len(p.pending), Limit: p.Quota.Limit}
	switch maxBlocked := p.Consumer.Effective().MaxBlocked; {
	case a == record.Block && p.summary.Counts[jobs.Blocked]+uint64(len(p.pending)-p.pendingLeases) >= uint64(maxBlocked):
		p.limit = &LimitError{fmt.Sprintf("%s has %d jobs that wait for their keys, as many as its max_blocked allows", p.rc.name, maxBlocked)}
		return false
	case a == record.Cancel, j.End() == j.Offset+1, a == record.Delay && quota.IsBelow(readAheadPercent), a == record.Block && quota.CanBlock(),
		a == record.Lease && (quota.CanLease(p.summary.Rows) || p.summary.Counts.IsStalled() && len(p.pending) == 0):
		return true
	}
	p.limit = &LimitError{fmt.Sprintf("%s cannot pass offset %d: all queues together track %d jobs, and the rest of queues.max_jobs (%d) is "+
		"reserved; raise it, or cancel or purge jobs that need never run", p.rc.name, j.Offset, quota.Rows, quota.Limit)}
	p.scheduleRescan(p.now.Add(time.Second)) // other queues may free rows
	return false
}

func (p *pick) read(offset record.Offset) (rec stored, ok bool) {
	rec, p.err = p.q.read(p.t.topics, p.Topic, offset)
	p.scanned += len(rec.data)
	return rec, p.err == nil
}

func (p *pick) deliver(j *jobs.Job, l *lease, rec stored) {
	d := Delivery{Record: rec.forWorker(), Receipt: p.mark(record.Done, j.Offset), lease: l}
	d.Receipt.Attempt = j.Attempt()
	d.Receipt.Term = l.number
	l.check = record.CheckOf(rec.appended)
	d.Receipt.Epoch ^= l.check
	p.deliveries = append(p.deliveries, d)
	p.bytes += len(d.Record)
}
