package dispatch

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
)

var errLacksQueue = errors.New("a partition lacks the queue")

// wholeQueue chooses among the queues that one name has in the partitions of a topic. It remembers what it has seen in each, and
// looks again only when the catalog has news of it, or a time has come.
type wholeQueue struct {
	lobby // its mu guards all below, and is taken before that of a queue

	version    uint64 // of the catalog's news
	partitions []partitionQueue
	inFlight   int               // the sum of the partitions
	turns      [ordinary + 1]int // the next partition for each priority
	searches   uint64
	window     queueWindow // of a by_key queue
}

// partitionQueue is what a wholeQueue knows of one partition. It is zero for a missing row of dead letters.
type partitionQueue struct {
	queue       *machine.Consumer
	inFlight    int
	priority    record.Priority // of its most urgent due job
	rankUntil   time.Time       // from then on, a more urgent job may be due; zero: none can
	hasSuspects bool            // a process may have an isolated job
	mayHaveJobs bool
	search      uint64 // the last one that has tried it

	// These fields are from the last pick that found nothing.
	limit      error
	needsLease bool // a job waits for max_in_flight
	rescanAt   time.Time
}

// propose is receiver.propose. If no partition has work, the pick has no queue, and says what to wait for.
func (w *wholeQueue) propose(rc *receiver) (*pick, []record.Mark, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	idle, err := w.refresh(rc)
	if err != nil || rc.isReplaced() {
		return idle, nil, err
	}
	if expired, err := w.rankAgain(rc, idle.now); err != nil || expired != nil {
		return nil, expired, err
	}
	if rc.keys != nil {
		// This follows the refresh, so a later change of what it sees is news.
		rc.keys.load(rc.t, rc.name)
		rc.keys.window, rc.keys.windowErr = w.window.current(rc)
	}
	w.searches++
	rc.isIsolatedElsewhere = w.hasIsolated(rc)
	part := w.heldBy(rc)
	if part == nil {
		part = w.nextInTurn(idle.now)
	}
	for ; part != nil; part = w.nextInTurn(idle.now) {
		priority := part.priority
		p, expired, err := w.try(rc, part)
		if err != nil || expired != nil {
			return nil, expired, err
		}
		if !p.isIdle() {
			// Only work passes the turn. Otherwise a partition could get all its turns while max_in_flight is reached.
			w.turns[priority] = partitionOf(part.queue.Topic) + 1
			return p, nil, nil
		}
		// A partition that cannot be read stops no other.
		idle.err = cmp.Or(idle.err, p.err)
		idle.evicted = cmp.Or(idle.evicted, p.evicted)
		idle.leavesJobs = idle.leavesJobs || p.leavesJobs
	}
	for i := range w.partitions {
		part := &w.partitions[i]
		idle.limit = cmp.Or(idle.limit, part.limit)
		if !part.rescanAt.IsZero() {
			idle.scheduleRescan(part.rescanAt)
		}
	}
	return idle, nil, nil
}

// refresh looks at the partitions that have changed, and returns an empty pick that wakes at the next change.
func (w *wholeQueue) refresh(rc *receiver) (*pick, error) {
	t := rc.t
	// The news comes first, so no change after a lookup is missed.
	news := t.topics.Consumers.WatchPartitions(rc.name, w.version)
	first, err := t.lookup(rc.name)
	if err != nil {
		return nil, err
	}
	if first.Consumer == nil || !record.IsSameConsumer(first.Consumer.Epoch, rc.epoch) {
		return nil, refusal(rc.name, machine.Moved)
	}
	if news.Count < len(w.partitions) { // this is another topic of the same name, so all its partitions are news
		w.partitions = nil
		w.inFlight = 0
	}
	w.partitions = append(w.partitions, make([]partitionQueue, news.Count-len(w.partitions))...)
	for _, i := range news.Changed {
		part := &w.partitions[i]
		w.inFlight -= part.inFlight
		*part = partitionQueue{}
		view, err := t.lookup(inPartition(rc.name, i))
		switch {
		case isRefusal(err, machine.NotFound):
			continue
		case err != nil:
			return nil, err
		case view.Consumer == nil:
			return nil, errLacksQueue
		}
		// After an error the version stays, or the partition would count as idle until its next change.
		if _, err := t.propose(view.Consumer.Consumer, view.Consumer.Epoch, func(r *round) { w.note(part, r) }); err != nil {
			return nil, err
		}
	}
	w.version = news.Version
	first.Changed = nil
	first.Grew = nil
	return &pick{round: &round{ConsumerView: first, now: time.Now()}, freed: news.Next}, nil
}

// rankAgain looks at the partitions in which a delay or a lease may have ended. Otherwise their urgent jobs would wait until no
// other partition has a job with a priority. It stops at a partition with expired leases, and returns the marks that end them.
func (w *wholeQueue) rankAgain(rc *receiver, now time.Time) (expired []record.Mark, err error) {
	for i := 0; i < len(w.partitions) && expired == nil && err == nil; i++ {
		part := &w.partitions[i]
		if part.rankUntil.IsZero() || now.Before(part.rankUntil) {
			continue
		}
		_, err = rc.t.propose(part.queue.Consumer, part.queue.Epoch, func(r *round) {
			if !r.Consumer.Paused {
				expired = r.review()
			}
			w.note(part, r)
		})
	}
	return expired, err
}

// note replaces what is known of a partition by the state in a round.
func (w *wholeQueue) note(part *partitionQueue, r *round) {
	r.q.isWatched = true
	w.inFlight -= part.inFlight
	*part = partitionQueue{queue: r.Consumer, hasSuspects: len(r.isolated) > 0, mayHaveJobs: true}
	if !r.Consumer.Paused { // its leases do not expire, and would stop the other partitions
		part.inFlight = r.inFlight(new(r.table.Summary()))
	}
	w.inFlight += part.inFlight
	part.priority, part.rankUntil = r.urgency()
}

// try makes a pick in one partition.
func (w *wholeQueue) try(rc *receiver, part *partitionQueue) (p *pick, expired []record.Mark, err error) {
	rc.leasesElsewhere = w.inFlight - part.inFlight
	rc.priorityElsewhere = 0
	part.search = w.searches // so that nextInTurn passes over it
	if rc.max > 1 && part.priority < ordinary {
		if rival := w.nextInTurn(time.Now()); rival != nil {
			rc.priorityElsewhere = rival.priority
		}
	}
	var pickErr error
	_, err = rc.t.propose(part.queue.Consumer, part.queue.Epoch, func(r *round) {
		p, expired, pickErr = r.reviewAndPick(rc)
		w.note(part, r)
	})
	err = cmp.Or(err, pickErr)
	part.search = w.searches
	if err != nil || expired != nil || !p.isIdle() {
		return p, expired, err
	}
	part.mayHaveJobs = p.err != nil || p.evicted != nil || p.leavesJobs || p.waitsElsewhere
	part.limit = p.limit
	part.needsLease = p.limit != nil && p.free <= 0
	if !p.rescanAt.IsZero() {
		p.scheduleRescan(p.now.Add(reviewInterval)) // the time of jobs may jump ahead
	}
	part.rescanAt = p.rescanAt
	return p, nil, nil
}

// nextInTurn returns the next partition that may have a job of the most urgent priority, or nil if this search has tried them all.
func (w *wholeQueue) nextInTurn(now time.Time) *partitionQueue {
	var best *partitionQueue
	var bestIndex int
	for i := range w.partitions {
		part := &w.partitions[i]
		if !w.isWorthTrying(part, now) {
			continue
		}
		turn := w.turns[part.priority]
		isMoreUrgent := best == nil || part.priority < best.priority
		isNextInTurn := bestIndex < turn && turn <= i
		if isMoreUrgent || part.priority == best.priority && isNextInTurn {
			best, bestIndex = part, i
		}
	}
	return best
}

func (w *wholeQueue) isWorthTrying(part *partitionQueue, now time.Time) bool {
	switch {
	case part.search == w.searches:
		return false
	case part.mayHaveJobs, part.needsLease && w.inFlight < int(part.queue.MaxOpen):
		return true
	}
	return !part.rescanAt.IsZero() && !now.Before(part.rescanAt)
}

// heldBy returns a partition in which a named worker has jobs, or nil. It gets those again, since it has lost their response.
func (w *wholeQueue) heldBy(rc *receiver) *partitionQueue {
	if rc.worker == 0 {
		return nil
	}
	for i := range w.partitions {
		part := &w.partitions[i]
		if part.inFlight == 0 || !hasLeases(part.queue.Jobs, rc.worker) {
			continue
		}
		isHeld := false
		rc.t.peek(part.queue, func(r *round) {
			isHeld = slices.ContainsFunc(slices.Collect(r.table.LeasedTo(rc.worker)), func(j *jobs.Job) bool { return r.leaseOf(j).isUsable(r.now) })
		})
		if isHeld {
			return part
		}
	}
	return nil
}

func hasLeases(table *jobs.Table, worker uint64) bool {
	for range table.LeasedTo(worker) {
		return true
	}
	return false
}

// hasIsolated is round.hasIsolated for all partitions.
func (w *wholeQueue) hasIsolated(rc *receiver) (has bool) {
	for i := 0; i < len(w.partitions) && !has; i++ {
		if part := &w.partitions[i]; part.hasSuspects {
			rc.t.peek(part.queue, func(r *round) { has = r.hasIsolated(rc.process) })
		}
	}
	return has
}
