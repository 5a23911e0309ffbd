package dispatch

import (
	"cmp"
	"iter"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/record"
)

const (
	// maxResponseBytes is the size at which a response takes no more records.
	maxResponseBytes = 1 << 20
	// maxScanBytes is how much a pick reads while it holds the queue's lock.
	maxScanBytes = 16 << 20
	// maxSuspects is how many due jobs a pick passes over because they must not share a response or a process, or are evicted.
	maxSuspects = 1024
)

// pick chooses jobs for one receiver. Its methods run with the queue's mu held.
type pick struct {
	*round
	rc   *receiver
	keys *sharedKeys // nil unless the queue shares its keys with other partitions

	deliveries  []Delivery
	bytes       int
	isClosed    bool // the response takes no more jobs, although it has space
	hasNoticed  bool // a mark gives a fresh job the priority that its record has
	leavesJobs  bool // jobs are due that only another process may take
	isThrottled bool // a job waits for the rate limit
	scanned     int
	number      uint64 // of its leases
	free        int    // how many more leases max_in_flight permits
	summary     jobs.Summary

	waitsElsewhere bool // a change in another partition may free a job

	err      error               // reading a record has failed
	evicted  error               // the record of a job is in the bucket
	unread   [jobs.Finished]bool // the states of such jobs. Later jobs of those states must not overtake them
	limit    error               // an apierr.Overloaded that keeps a job from the receiver
	rescanAt time.Time           // when another pick may find more even if nothing else changes; zero: never
	freed    <-chan struct{}     // from queue.changed
}

// pick adds the marks that lease jobs to the receiver, or put them aside. If there are none, it finds what to wait for.
func (r *round) pick(rc *receiver) *pick {
	p := &pick{round: r, rc: rc, summary: r.table.Summary()}
	if r.Consumer.Paused || rc.isReplaced() {
		return p
	}
	if rc.keys != nil && r.sharesKeys() {
		p.keys = rc.keys
		if rc.whole != nil && !p.keys.isCurrent(r) {
			p.waitElsewhere(nil) // that change wakes the receiver
			return p
		}
	}
	p.free = int(r.Consumer.MaxOpen) - r.inFlight(&p.summary) - rc.leasesElsewhere
	marks := len(r.marks)
	r.rate().configure(&r.Consumer.QueueConfig, r.t.began, r.now)
	p.redeliver()
	// A worker that repeats its call gets only the jobs of the lost response. Otherwise each retry would lease more.
	if len(p.deliveries) == 0 {
		p.pickUrgent()
		p.alternate()
	}
	if lowest, gone := lostToRetention(p.err); gone {
		// Only a record that is known to be deleted is skipped. After any other failure to read, the job stays (D1).
		p.err = nil
		r.add(r.mark(record.Skip, lowest))
	} else if len(p.deliveries) == 0 && len(r.marks) == marks && p.summary.Rows > int(p.summary.Counts[jobs.Leased]) {
		r.skipDeleted() // a deleted job that waits for its retry would hold its key until then
	}
	if len(r.leases) > 0 {
		// A queue has no timer. Unless a receiver looks again, no lease expires (D6).
		p.scheduleRescan(r.reviewAt)
	}
	return p
}

// inFlight returns how many leases count against max_in_flight.
func (r *round) inFlight(summary *jobs.Summary) int {
	leased := int(summary.Counts[jobs.Leased]) + r.pendingLeases
	if r.reviewAt.IsZero() { // only the table knows the leases of an earlier leader
		return leased
	}
	// Either number may be too high: the first if a produce has finished a job, the second while a round is being applied.
	return min(len(r.leases)-r.finishing, leased)
}

// alternate lets due and fresh jobs take turns, so that a backlog of one kind does not stop the other.
func (p *pick) alternate() {
	urgent := len(p.deliveries)
	if p.isFreshTurn {
		p.pickFresh()
	}
	hasFresh := len(p.deliveries) > urgent
	p.pickDue()
	hasOrdinary := len(p.deliveries) > urgent
	// A pick that urgent jobs or the rate limit have used up is nobody's turn. Otherwise fresh jobs could lose every one of theirs.
	if hasOrdinary || urgent == 0 && !p.isThrottled {
		p.isFreshTurn = hasOrdinary && !hasFresh
	}
	if !hasFresh {
		p.pickFresh()
	}
	slices.SortFunc(p.deliveries[urgent:], func(a, b Delivery) int { return cmp.Compare(a.Receipt.Offset, b.Receipt.Offset) })
}

// scheduleRescan requests another pick no later than the given time.
func (p *pick) scheduleRescan(at time.Time) {
	if p.rescanAt.IsZero() || at.Before(p.rescanAt) {
		p.rescanAt = at
	}
}

// wantsMore reports whether the response has space, and the round too, apart from one mark for a Skip.
func (p *pick) wantsMore() bool {
	return p.err == nil && !p.isClosed && len(p.deliveries) < p.rc.max && p.bytes < p.rc.maxBytes && p.scanned < maxScanBytes && p.hasSpace(2)
}

func (r *round) hasSpace(marks int) bool {
	return len(r.marks)+marks <= entry.MaxJobMarks
}

// redeliver delivers again the jobs that the named worker already has. It does not renew their leases, so a job that keeps
// crashing its worker still uses up its attempts.
func (p *pick) redeliver() {
	if p.rc.worker == 0 {
		return
	}
	for _, j := range slices.Collect(p.table.LeasedTo(p.rc.worker)) {
		l := p.leaseOf(j)
		if !l.isUsable(p.now) || !p.wantsMore() {
			continue
		}
		rec, ok := p.read(j.Offset)
		if _, gone := lostToRetention(p.err); gone {
			// A Skip spares leased jobs, so the receiver would propose one Skip after another.
			p.err = nil
		}
		if !ok || rec.isErased() || rec.isHole {
			continue
		}
		p.deliver(j, l, rec)
		m := p.mark(record.Extend, j.Offset)
		m.Attempt = j.Attempt()
		m.Term = j.Lease
		m.Duration = uint32(p.Consumer.Lease.Milliseconds())
		if m.Duration > j.Duration {
			// The next leader grants only the replicated duration, which must cover what this response promises.
			p.add(m)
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
		if s == jobs.Scheduled && p.isStrict() {
			// A scheduled job would overtake the job for which the queue has stopped.
			continue
		}
		if p.summary.Counts[s] > 0 && p.wantsMore() {
			due = p.appendDue(due, p.tableToScan().Oldest(s))
		}
	}
	if p.summary.Counts[jobs.Blocked] > 0 && !p.Consumer.ByKey {
		// Switching by_key off changes no row, so these jobs would go on waiting for their keys.
		due = p.appendDue(due, p.tableToScan().Rows(jobs.Blocked, 0))
	}
	slices.SortFunc(due, func(a, b *jobs.Job) int { return cmp.Or(cmp.Compare(a.Time, b.Time), cmp.Compare(a.Offset, b.Offset)) })
	for _, j := range append(due, p.rc.successors...) {
		// A job whose lease has expired may crash its worker, which would cost the other jobs of the response an attempt.
		fitsResponse := p.wantsMore() && (j.Expiries == 0 || len(p.deliveries) == 0)
		if !fitsResponse || p.pending[j.Offset] > 0 {
			continue
		}
		if p.hasFreeLease() {
			p.take(j)
		}
	}
}

// mayPassEvicted reports whether the queue has met evicted jobs, and keeps no order that forbids passing them.
func (p *pick) mayPassEvicted() bool {
	return p.hasEvicted && !p.Consumer.ByKey && p.Consumer.MaxOpen > 1
}

// tableToScan returns the table over which appendDue may iterate.
func (p *pick) tableToScan() *jobs.Table {
	if p.mayPassEvicted() || p.keys != nil {
		// The loop then calls the catalog, with the table locked. The catalog locks the queue's own table under its lock
		// when it copies all consumers, so the two would deadlock.
		return p.table.Clone()
	}
	return p.table
}

// maxUndecided is how many due jobs behind an open transaction a scan passes. The end of the transaction wakes the queue.
const maxUndecided = 4096

// appendDue appends enough of the due jobs to fill the response.
func (p *pick) appendDue(due []*jobs.Job, oldest iter.Seq[*jobs.Job]) []*jobs.Job {
	hasIsolated := p.rc.isIsolatedElsewhere || p.hasIsolated(p.rc.process)
	suspects := 0
	undecided := 0
	limit := len(due) + p.scanLimit()
	for j := range oldest {
		switch {
		case len(due) == limit || suspects == maxSuspects || undecided == maxUndecided:
			// The loop may have the table's lock, so a long scan would stall the state machine.
			return due
		case j.State != jobs.Ready && j.Time > p.millis():
			p.scheduleRescan(p.monotonic(j.Time))
			if j.State != jobs.Blocked { // blocked jobs come by offset, so a later one may be due
				return due
			}
		case p.pending[j.Offset] > 0:
		case j.Offset >= p.Topic.ReadEnd(): // the table may be ahead of the catalog, or the job lies behind an open record
			undecided++
		case p.waitsForKey(j): // it is no suspect: any number of such jobs may precede one that can run
		case hasIsolated && p.needsIsolation(j):
			suspects++
			p.leavesJobs = true
		default:
			if p.mayPassEvicted() {
				if p.requestIfEvicted(j) {
					suspects++
					continue
				}
			}
			due = append(due, j)
		}
	}
	return due
}

// scanLimit returns how many jobs one call of appendDue adds at most.
func (p *pick) scanLimit() int { return max(p.rc.max, p.rc.lookAhead) }

// requestIfEvicted reports whether a job's record is in the bucket, and then requests it. A queue without order passes
// such jobs, so their requests run in parallel.
func (p *pick) requestIfEvicted(j *jobs.Job) bool {
	_, _, err := p.t.topics.Records.Probe(p.Topic, j.Offset)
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
		case j.Offset >= p.Topic.ReadEnd():
			return
		case p.pending[j.Offset] > 0:
			// Another round has taken the job, and precedes this one in the log.
		case p.isStrict():
			p.limit = p.inFlightLimit()
			return
		case !p.hasFreeLease(), !p.isInWindow(j.Offset):
			return
		default:
			if !p.take(&j) {
				// No later job may pass: it could have the key of this one (Q2).
				return
			}
		}
		p.nextFresh = max(p.nextFresh, j.Offset+1)
	}
}

// hasFreeLease reports whether max_in_flight and the rate limit permit another lease. Only the first is an error for the
// response.
func (p *pick) hasFreeLease() bool {
	if p.free <= 0 {
		p.limit = p.inFlightLimit()
	}
	return p.free > 0 && p.isWithinRate()
}

func (p *pick) inFlightLimit() error {
	return limitReached("%s has %d records in flight, as many as its max_in_flight allows", p.rc.name, p.Consumer.MaxOpen)
}

// take reads a job, and adds the mark that it needs. It returns false if it cannot.
func (p *pick) take(j *jobs.Job) bool {
	if p.unread[j.State] {
		// The key of an earlier job is unknown until its record arrives. This job could overtake it (Q2).
		return false
	}
	rec, ok := p.read(j.Offset)
	if pack.InBucket(p.err) != nil && p.Consumer.MaxOpen > 1 {
		// Jobs in other states go on. Otherwise one old retry would stop the whole queue while the bucket is down.
		p.evicted = p.err
		p.err = nil
		p.unread[j.State] = true
		p.hasEvicted = p.hasEvicted || j.State != jobs.Fresh
	}
	if !ok {
		return false
	}
	m := p.decide(j, rec)
	if m.Action == record.Lease && len(p.deliveries) > 0 && record.IsLarge(len(rec.data)) {
		// A large record travels alone. A worker may refuse its response, which would cost the other jobs an attempt too.
		p.isClosed = true
		return false
	}
	isNoticing := m.Action == record.Delay && hasUnnoticedPriority(j, rec)
	if p.hasNoticed && !isNoticing {
		// The noticed jobs can be leased only in the next round, and this job would overtake them.
		p.isClosed = true
		return false
	}
	if j.State == jobs.Fresh && !p.admit(j, m.Action) {
		return false
	}
	p.hasNoticed = isNoticing
	if m.Action == record.Lease {
		if p.number == 0 {
			p.number = p.t.newLeaseNumber()
		}
		m.Term = p.number
		m.Worker = p.rc.worker
		m.Process = p.rc.process
		m.Duration = uint32(p.Consumer.Lease.Milliseconds())
		if m.Process != 0 && p.needsIsolation(j) {
			p.isolated[m.Process] = j.Offset
		}
		// The lease gets its deadline after the commit, so a slow commit takes no time from the worker.
		l := &lease{number: p.number}
		p.setLease(j.Offset, l)
		p.deliver(j, l, rec)
		p.free--
		p.isClosed = j.Expiries > 0
	}
	p.add(m)
	if j.State == jobs.Fresh {
		// One Cancel covers a whole hole, but only its first job counts as pending.
		p.nextFresh = max(p.nextFresh, m.End)
	}
	return true
}

// decide returns the mark for a job that is fresh or due.
func (p *pick) decide(j *jobs.Job, rec stored) record.Mark {
	m := p.mark(record.Lease, j.Offset)
	m.Attempt = j.Attempt()
	// The mark has the key even without by_key. Otherwise setting by_key would let a job run beside an earlier lease (Q2).
	m.Key = keyOf(rec.data)
	m.Time = p.millis()
	isOrdered := p.Consumer.ByKey && m.Key != 0
	isRetryAhead := j.State == jobs.Fresh && j.Time > m.Time // a Block would lose that time
	switch {
	case rec.isErased():
		m.Action = record.Cancel
		m.JobChange = record.JobChange{Expired: true}
	case rec.isHole:
		m.Action = record.Cancel
		m.JobChange = p.passHole(j, min(rec.next, j.End()))
	case rec.isNoJob():
		m.Action = record.Cancel
		m.JobChange = record.JobChange{End: min(rec.next, j.End())}
	case isForeign(rec.data, p.rc.name):
		m.Action = record.Cancel
		m.JobChange = record.JobChange{}
	case isStillScheduled(j, rec, m.Time), hasUnnoticedPriority(j, rec) && p.canReadAhead():
		m.Action = record.Delay
		m.JobChange = record.JobChange{Time: rec.due}
	case j.State == jobs.Blocked: // by_key is off, or the holder's Done precedes this mark
	case isOrdered && !isRetryAhead && p.isKeyBusy(j, m.Key):
		m.Action = record.Block
	case j.State == jobs.Fresh:
		due := j.Time
		if isOrdered && j.Offset < p.Consumer.WindowEnd {
			// A worker may still have the job from format 2, which stored no leases. Two workers would then have one key
			// (Q2).
			due = max(due, p.formerLeasesEnd())
		}
		if due > m.Time {
			m.Action, m.Time = record.Delay, due
		}
	}
	return m
}

// formerLeasesEnd returns when the leases are over that leaders have granted before the migration of format 2.
func (r *round) formerLeasesEnd() record.Millis {
	if r.Consumer.Term >= r.t.number {
		return 0
	}
	// If the queue's lease was shortened, workers may still have the longer one, until LeasedUntil.
	return max(r.dueAt(r.t.began.Add(r.Consumer.Lease)), record.DueAt(time.Unix(0, r.Consumer.LeasedUntil)))
}

// isKeyBusy reports whether another job has the key of j, or is about to get it.
func (p *pick) isKeyBusy(j *jobs.Job, key uint64) bool {
	// A ready or delayed job has its key already, so the marks in flight for that key only line up behind it.
	return p.table.IsKeyTaken(key, j.Offset) || j.State < jobs.Leased && (p.pendingKeys[key].marks > 0 || p.isKeyBusyElsewhere(key))
}

// isStillScheduled reports whether only its record shows that a job is not due. So it is in a queue that was created or
// rewound after the append.
func isStillScheduled(j *jobs.Job, rec stored, now record.Millis) bool {
	return j.State == jobs.Fresh && j.Since == 0 && j.Failures == 0 && rec.due > now
}

// canReadAhead reports whether the quota has a row for a fresh job that gets no lease yet.
func (p *pick) canReadAhead() bool { return p.Quota.Plus(len(p.pending)).IsBelow(readAheadPercent) }

// admit reports whether the limits permit the row that a fresh job would get, and counts it.
func (p *pick) admit(j *jobs.Job, a record.Action) bool {
	// Marks in flight count as rows. Otherwise concurrent rounds would together pass the limit.
	quota := p.Quota.Plus(len(p.pending))
	blocked := p.summary.Counts[jobs.Blocked] + uint64(len(p.pending)-p.pendingLeases)
	if p.keys != nil {
		// Jobs that wait for other partitions are ready in their own table. Its other ready jobs are about to leave.
		blocked += p.summary.Counts[jobs.Ready]
	}
	switch maxBlocked := p.Consumer.Effective().MaxBlocked; {
	case a == record.Block && blocked >= uint64(maxBlocked):
		p.limit = limitReached("%s has %d jobs that wait for their keys, as many as its max_blocked allows", p.Consumer.Consumer, maxBlocked)
		return false
	case a == record.Cancel, j.End() == j.Offset+1:
		// The job needs no new row. Refusing it would keep a full table from draining (Q4).
		return true
	case a == record.Lease && p.stopsForDeadJobs():
		return false
	case a == record.Delay && p.canReadAhead(),
		a == record.Block && quota.CanBlock(),
		a == record.Lease && quota.CanLease(p.summary.Rows):
		return true
	case a == record.Lease && p.summary.Counts.IsStalled() && len(p.pending) == 0:
		// Only leases free the rows of fresh jobs, so one job runs even beyond the limit (Q4).
		return true
	}
	p.limit = limitReached("%s cannot pass offset %d: all queues together track %d jobs, and the rest of queues.max_jobs (%d) is "+
		"reserved; raise it, or cancel or purge jobs that need never run", p.Consumer.Consumer, j.Offset, quota.Rows, quota.Limit)
	p.scheduleRescan(p.now.Add(time.Second)) // other queues may free rows
	return false
}

func (p *pick) read(offset record.Offset) (rec stored, ok bool) {
	rec, p.err = p.q.records.read(p.t.topics, p.Topic, offset)
	p.scanned += len(rec.data)
	return rec, p.err == nil
}

func (p *pick) deliver(j *jobs.Job, l *lease, rec stored) {
	d := Delivery{Record: rec.forWorker(), Receipt: p.mark(record.Done, j.Offset), NamesPartition: p.rc.whole != nil, lease: l}
	d.Receipt.Attempt = j.Attempt()
	d.Receipt.Term = l.number
	// Without the record check, the receipt could finish another record at this offset after disks were restored (D4).
	l.check = record.CheckOf(rec.appended)
	d.Receipt.Epoch ^= l.check
	p.deliveries = append(p.deliveries, d)
	p.bytes += len(d.Record)
}
