package dispatch

import (
	"cmp"
	"time"

	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/wire/record"
)

// In each partition, the jobs of a key form a line: its holder, and the blocked jobs behind it. A job whose key is busy only in
// another partition gets a Block too. Its own table makes it the ready holder, and the leader leases it once its line comes first.
//
// For example, a key's jobs have the positions 10 and 30 in partition 0, and 20 in partition 1. While 10 runs, 20 is ready and 30 is
// blocked. Then both are ready, and 20 comes first.

// waiterRankTime is how long a job that waits for another partition gives its own partition no priority.
const waiterRankTime = 100 * time.Millisecond

// waiter is a due job that a pick has passed over, because of its key's line in another partition.
type waiter struct {
	behind int // that partition
	seenAt time.Time
}

// claim orders the lines of a key by their holders. The lowest comes first.
type claim uint8

const (
	retryClaim    claim = iota // a retry keeps its key (Q2)
	returnedClaim              // so does a released job. Its row looks like that of a redriven one
	firstClaim                 // the job has never run
)

func claimOf(holder *jobs.Job) claim {
	switch {
	case holder.Failures > 0, holder.State == jobs.Delayed:
		return retryClaim
	case holder.Lease != 0:
		return returnedClaim
	}
	return firstClaim
}

// waitElsewhere notes that a change in another partition may free a job, or else why that is unknown.
func (p *pick) waitElsewhere(err error) {
	p.waitsElsewhere = true
	// In p.err, another partition's deleted record would make this one skip its jobs.
	p.evicted = cmp.Or(p.evicted, err)
}

// keepsOrderWith reports whether the pick waits for all jobs of another partition, and not only for its leases.
func (p *pick) keepsOrderWith(other *partitionJobs) bool {
	return p.rc.whole != nil && other.keepsOrder()
}

// isKeyBusyElsewhere reports whether a job that has yet to join its key's line must be blocked because of another partition.
func (p *pick) isKeyBusyElsewhere(key uint64) bool {
	if p.keys == nil {
		return false
	}
	for _, other := range p.keys.busy {
		if other.q == p.q {
			continue
		}
		// Under the lock, a mark is either pending or in the table.
		other.q.mu.Lock()
		isPending := other.state.pendingKeys[key].marks > 0
		holder, _ := other.state.table.Line(key)
		other.q.mu.Unlock()
		if isPending || holder != nil && (holder.State == jobs.Leased || p.keepsOrderWith(other)) {
			return true
		}
	}
	return false
}

// waitsForKey reports whether a job in its key's line must wait for another partition. It locks other queues and their tables.
func (p *pick) waitsForKey(j *jobs.Job) bool {
	if p.keys == nil || j.Key == 0 || j.State < jobs.Leased {
		return false
	}
	// Most often the job still waits for the same partition, which saves asking all of them.
	if w, ok := p.waiters[j.Offset]; ok && p.waitsFor(j, p.keys.partition(w.behind)) {
		return true
	}
	for _, other := range p.keys.busy {
		if p.waitsFor(j, other) {
			return true
		}
	}
	delete(p.waiters, j.Offset)
	return false
}

// waitsFor is waitsForKey for one partition.
func (p *pick) waitsFor(j *jobs.Job, other *partitionJobs) bool {
	if other == nil || other.q == p.q {
		return false
	}
	isFirst, err := p.comesFirst(other, j.Key)
	if !isFirst && err == nil {
		return false
	}
	p.waitElsewhere(err)
	if p.waiters == nil {
		p.waiters = make(map[record.Offset]waiter)
	}
	p.waiters[j.Offset] = waiter{behind: other.number, seenAt: p.now}
	return true
}

// comesFirst reports whether a key's line in another partition comes before the one in the pick's. Both partitions get the same
// result, so two lines never wait for each other.
func (p *pick) comesFirst(other *partitionJobs, key uint64) (bool, error) {
	other.q.mu.Lock()
	defer other.q.mu.Unlock()
	holder, next := other.state.table.Line(key)
	switch {
	case other.state.pendingKeys[key].leases > 0, holder != nil && holder.State == jobs.Leased:
		return true, nil
	case holder == nil, !p.keepsOrderWith(other):
		return false, nil
	}
	ownHolder, ownNext := p.table.Line(key)
	if ownHolder == nil { // the job has been finished since the pick found it
		return true, nil
	}
	if claimOf(holder) != claimOf(ownHolder) {
		return claimOf(holder) < claimOf(ownHolder), nil
	}
	position, err := p.t.positionOf(other, rankedJob(holder, next))
	if err != nil {
		return false, err
	}
	own := p.keys.partition(partitionOf(p.Topic.Name))
	ownPosition, err := p.t.positionOf(own, rankedJob(ownHolder, ownNext))
	return cmp.Or(cmp.Compare(position, ownPosition), other.number-own.number) < 0, err
}

// rankedJob returns the job by whose position a line is ordered. That is its holder, unless the holder is scheduled, urgent or
// redriven: then it may have overtaken the job behind it, which later jobs in other partitions must still wait for.
func rankedJob(holder, next *jobs.Job) record.Offset {
	if next == nil || holder.Since == 0 {
		return holder.Offset
	}
	return min(holder.Offset, next.Offset)
}

// positionOf returns the position of a job; its queue's mu is held. A job whose record is gone has position 0, so it comes first,
// and its pick ends it.
func (t *term) positionOf(part *partitionJobs, offset record.Offset) (record.Position, error) {
	if position, ok := part.state.positions[offset]; ok {
		return position, nil
	}
	view, err := t.lookup(part.consumer.Consumer)
	if err != nil {
		return 0, err
	}
	rec, err := part.q.records.read(t.topics, view.Topic, offset)
	if _, gone := lostToRetention(err); err != nil && !gone {
		return 0, err
	}
	if part.state.positions == nil {
		part.state.positions = make(map[record.Offset]record.Position)
	}
	part.state.positions[offset] = rec.position
	return rec.position, nil
}
