package dispatch

import (
	"context"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
)

// SweepInterval is how often the owner of a Dispatcher calls Sweep.
const SweepInterval = 2 * time.Second

// The leader's own thresholds, in percent of the limit on rows. They lie below the 80% at which scheduling stops, so that neither
// dead jobs nor a misspelt queue stop producers.
const (
	searchPercent    = 50 // up to here, queues search their backlogs for scheduled jobs
	crowdedPercent   = 70 // above this, an abandoned queue yields, and one with many dead jobs stops
	readAheadPercent = 75 // up to here, a receiver passes scheduled jobs that have no rows
	deadPercent      = 5  // this many dead jobs never stop a queue
)

// Sweep does what no receiver would: it frees the rows of old dead jobs and of deleted or compacted records, and finds scheduled jobs. It returns
// the queues that have yielded jobs. After a failure, the next call tries again. One goroutine at a time may call it.
func (d *Dispatcher) Sweep(ctx context.Context) (yielded []record.Consumer) {
	t := d.current.Load()
	if t == nil {
		return nil
	}
	quota := d.topics.JobQuota()
	var rounds []*round
	var expiring []*machine.Consumer
	searches, holeSearches := maxSearches, maxSearches
	for _, c := range t.queuesToSweep(quota.Rows > quota.Limit*crowdedPercent/100) {
		searches = t.searchBacklog(ctx, c, searches)
		holeSearches, _ = t.dropCompacted(ctx, c, holeSearches)
		lacksTime := t.lacksLeaseTime(c)
		if c.JobRows == 0 && !t.mayHaveScheduledBacklog(c) && !lacksTime {
			continue
		}
		r, err := t.propose(c.Consumer, c.Epoch, func(r *round) {
			if lacksTime {
				r.report(0)
			}
			if r.hasUnsearchedBacklog() {
				t.sweeps.Again(c.Topic)
			}
			if c.JobRows == 0 {
				return
			}
			r.skipDeleted()
			r.cancelPlaceholders()
			if r.yieldRows() {
				yielded = append(yielded, c.Consumer)
			}
			if r.expiredBelow() > 0 {
				expiring = append(expiring, c)
			}
			r.planSweep()
		})
		if err != nil {
			t.sweeps.Again(c.Topic)
		}
		if err == nil && len(r.marks) > 0 {
			rounds = append(rounds, r)
		}
	}
	for _, r := range rounds {
		_ = r.await(ctx)
	}
	t.forgetExpired(ctx, expiring)
	return yielded
}

// queuesToSweep returns the queues whose topics are due, or all.
func (t *term) queuesToSweep(wantsAll bool) (queues []*machine.Consumer) {
	due := t.sweeps.Due(t.Clock.Read().Now, nil)
	if wantsAll {
		return slices.Collect(t.topics.Consumers.From(record.Consumer{Queue: true}))
	}
	for _, name := range due {
		queues = append(queues, t.topics.Consumers.QueuesOf(name)...)
	}
	return queues
}

// planSweep asks for the next sweep that the queue needs even if neither it nor its topic changes.
func (r *round) planSweep() {
	hasWork := r.skippedFloor != r.Topic.FloorVersion() || r.checkedPins < r.restoredPinsEnd() || r.mayHaveCompacted()
	if hasWork {
		r.t.sweeps.Again(r.Topic.Name)
	}
	for j := range r.table.Oldest(jobs.Dead) {
		if diedAt := j.Time.Time(); diedAt.After(r.guarded.Future()) {
			r.t.sweeps.Again(r.Topic.Name) // it expires with a later job
		} else {
			r.t.sweeps.At(r.Topic.Name, diedAt.Add(r.Consumer.Effective().DeadAge))
		}
		break
	}
}

// forgetExpired drops the dead jobs that are older than the dead_age of their queues. A mark does not carry that setting, so
// a longer one must not overtake it. After a failure, the next sweep tries again.
func (t *term) forgetExpired(ctx context.Context, queues []*machine.Consumer) {
	if len(queues) == 0 {
		return
	}
	_ = t.raft.WithSettledAges(ctx, func() error {
		var rounds []*round
		for _, c := range queues {
			r, err := t.propose(c.Consumer, c.Epoch, func(r *round) {
				// Look again: dead_age may have been raised since the sweep saw these jobs (I36).
				if letter := r.expiredBelow(); letter > 0 {
					r.add(r.mark(record.Forget, letter))
				}
			})
			if err == nil {
				rounds = append(rounds, r)
			}
		}
		for _, r := range rounds {
			_ = r.await(context.WithoutCancel(ctx)) // a mark that nobody awaits could still be queued when a change begins
		}
		return nil
	})
}

// maxSearches is how many rounds of findScheduled one call makes, and of searchHoles.
const maxSearches = 32

// searchBacklog gives rows to the jobs with a due time or a priority from before a queue's creation or rewind. So the former do not
// count as ready, and the latter come first. It makes at most the given number of rounds, and returns how many are left.
func (t *term) searchBacklog(ctx context.Context, c *machine.Consumer, rounds int) int {
	if !t.mayHaveScheduledBacklog(c) {
		return rounds
	}
	for ; rounds > 0; rounds-- {
		read := 0
		if _, err := t.commit(ctx, c.Consumer, c.Epoch, func(r *round) { read = r.findScheduled() }); err != nil || read == 0 {
			break
		}
	}
	return rounds
}

func (t *term) mayHaveScheduledBacklog(c *machine.Consumer) bool {
	if c.BacklogEnd == 0 {
		return false
	}
	topic, _ := t.topics.Find(c.Topic)
	// A priority is stored as a very early due time, which any other due time hides. So each such topic may have priorities.
	return topic.LastDue > 0
}

// hasUnsearchedBacklog reports whether searchBacklog has stopped early: for its rounds, the quota or the bucket.
func (r *round) hasUnsearchedBacklog() bool {
	j, _ := r.table.First(jobs.Fresh, r.searched)
	return j.Offset < r.Consumer.BacklogEnd && r.t.mayHaveScheduledBacklog(r.Consumer)
}

// findScheduled reads some more of the backlog, and returns how many bytes.
func (r *round) findScheduled() (read int) {
	for quota := r.Quota; read < maxResponseBytes && r.hasSpace(1) && quota.IsBelow(searchPercent); {
		j, _ := r.table.First(jobs.Fresh, r.searched)
		if j.Offset >= r.Consumer.BacklogEnd {
			break
		}
		rec, err := r.q.records.read(r.t.topics, r.Topic, j.Offset)
		if lowest, gone := lostToRetention(err); gone {
			r.searched = lowest
			continue
		} else if err != nil {
			break
		}
		r.searched = rec.next
		read += record.SizeInBatch(len(rec.data))
		// A receiver's mark in flight decides about its job, and would make this Delay stale.
		needsRow := isStillScheduled(&j, rec, r.millis()) || hasUnnoticedPriority(&j, rec)
		if r.pending[j.Offset] == 0 && needsRow {
			m := r.mark(record.Delay, j.Offset)
			m.Attempt = j.Attempt()
			m.Time = rec.due
			r.add(m)
			quota = quota.Plus(2) // it may split a fresh row
		}
	}
	return read
}

// skipDeleted finishes the jobs whose records retention has deleted, unless they are leased.
func (r *round) skipDeleted() {
	if r.skippedFloor == r.Topic.FloorVersion() {
		return
	}
	lowest, err := r.t.topics.Records.Lowest(r.Topic)
	leased, isLeased := r.table.First(jobs.Leased, 0)
	isLeased = isLeased && leased.Offset < lowest
	if r.table.HasBelow(lowest, record.Skip) {
		r.add(r.mark(record.Skip, lowest))
	} else if err == nil && !isLeased && len(r.pending) == 0 {
		// A leased or pending job may yet return to a row below the floor. Noting the floor earlier would leave that row
		// until the floor moves again.
		r.skippedFloor = r.Topic.FloorVersion()
	}
}

// restoredPinsEnd returns the offset below which pinned jobs may have come from a backup or a mirror.
func (r *round) restoredPinsEnd() record.Offset { return min(r.Consumer.BacklogEnd, r.Topic.Pins.To) }

// cancelPlaceholders reads some more of the restored pinned jobs, and ends those that have a placeholder. A backup gives one to
// a job whose record was compacted before a sweep had ended it. No receiver would notice that until the job is due.
func (r *round) cancelPlaceholders() {
	end := r.restoredPinsEnd()
	at := max(r.checkedPins, r.Topic.Pins.From)
	hasFound := false
	for read := 0; read < maxResponseBytes && r.hasSpace(2); {
		j := r.firstWaiting(at, end)
		if j.Offset >= end {
			at = max(at, end)
			break
		}
		rec, err := r.q.records.read(r.t.topics, r.Topic, j.Offset)
		if err != nil {
			break
		}
		if rec.isErased() {
			hasFound = true
			r.cancelLost(&j)
		}
		at = j.Offset + 1
		read += record.SizeInBatch(len(rec.data))
	}
	if !hasFound { // a Cancel may be lost, so the next sweep looks again
		r.checkedPins = at
	}
}

// firstWaiting returns the first scheduled, delayed or dead job in [from, end), or one at end.
func (r *round) firstWaiting(from, end record.Offset) jobs.Job {
	first := jobs.Job{Offset: end}
	for _, s := range [...]jobs.State{jobs.Scheduled, jobs.Delayed, jobs.Dead} {
		if j, ok := r.table.First(s, from); ok && j.Offset < first.Offset {
			first = j
		}
	}
	return first
}

// cancelLost ends a job without a record, unless a receiver is about to.
func (r *round) cancelLost(j *jobs.Job) {
	if r.pending[j.Offset] == 0 {
		m := r.mark(record.Cancel, j.Offset)
		m.Attempt = j.Attempt() // so that no receiver picks it meanwhile
		m.Expired = j.State != jobs.Dead
		r.add(m)
	}
}

// maxForgotten is about as many dead jobs as an entry drops.
const maxForgotten = 65536

// expiredBelow returns the offset of a letter below which the dead jobs are older than dead_age, or 0 if none is.
func (r *round) expiredBelow() (letter record.Offset) {
	// With the leader's own clock, one wrong clock could forget dead jobs early (I37).
	cutoff := record.DueAt(r.guarded.Cutoff(r.Consumer.Effective().DeadAge))
	future := record.DueAt(r.guarded.Future())
	count := 0
	for j := range r.table.Oldest(jobs.Dead) {
		if j.Time > future && !r.guarded.IsInDoubt {
			continue // its time is from a wrong clock, so it expires with the next dead job
		}
		if count == maxForgotten || j.Time >= cutoff {
			break
		}
		letter = j.Link + 1
		count++
	}
	return letter
}
