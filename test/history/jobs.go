package history

import (
	"cmp"
	"slices"
	"time"
)

// span is a time throughout which a job certainly had a lease or a key. It is empty if the delivery came late.
type span struct {
	from, to int64
	take     int // the first delivery
}

// lease is what the history says about one lease. Its span ignores that the job may have been finished.
type lease struct {
	span
	number    uint64
	attempt   int
	ending    int // the confirmed Retry, Release or GiveUp, or noEvent
	mayGiveUp bool
}

// queueChecker checks the jobs of one queue.
type queueChecker struct {
	*Report
	events   []Event
	settings Job
	knownAt  int64 // from this time on, the settings are known
}

// checkQueue checks the rules for jobs. inputs are by index in the topic's log.
func (a *crossTopicChecker) checkQueue(topic *checker, events []int, inputs []input) {
	q := queueChecker{Report: a.Report, events: a.h.Events, knownAt: Forever}
	for _, i := range events {
		if e := &q.events[i]; e.Op == Settings {
			q.settings = *e.Job
			q.knownAt = min(q.knownAt, e.End)
		}
	}
	var inFlight []span
	holders, predecessor := map[uint64][]span{}, map[uint64]span{} // by key
	for idx := range inputs {
		in := &inputs[idx]
		if len(in.takes) == 0 || topic.owner[idx] == noEvent {
			continue
		}
		slices.SortFunc(in.takes, func(i, j int) int { return cmp.Compare(q.events[i].End, q.events[j].End) })
		produce, first := &topic.h.Events[topic.owner[idx]], &q.events[in.takes[0]]
		if produce.Job != nil && first.End < produce.due() && !q.mayBeRedriven(in, 0, first.End, Redrive) {
			q.addViolation(Early, in.takes[:1], "the job is due at %s", time.Duration(produce.due()))
		}
		held := q.checkLeases(in)
		inFlight = append(inFlight, held...)
		key := first.Job.Key
		if !q.settings.ByKey || key == 0 {
			continue
		}
		if in.letters == 0 { // it keeps its key between its attempts, too
			held = []span{{first.End, q.unfinishedUntil(in), in.takes[0]}}
		}
		holders[key] = append(holders[key], held...)
		if produce.Job != nil {
			continue
		}
		if p := predecessor[key]; first.End < p.to {
			q.addViolation(KeyOrder, []int{p.take, in.takes[0]}, "a job came before an earlier one with its key was finished")
		} else if len(held) > 0 && held[0].to > p.to {
			predecessor[key] = held[0]
		}
	}
	q.checkOverlap(InFlight, inFlight, q.settings.MaxInFlight, "are leased")
	for _, held := range holders {
		q.checkOverlap(KeyOrder, held, 1, "hold one key")
	}
}

func (q *queueChecker) checkOverlap(rule Rule, spans []span, limit int, what string) {
	slices.SortFunc(spans, func(a, b span) int { return cmp.Compare(a.from, b.from) })
	var open []span
	for _, s := range spans {
		open = slices.DeleteFunc(append(open, s), func(o span) bool { return o.to <= s.from })
		if len(open) > limit {
			q.addViolation(rule, []int{open[0].take, s.take}, "%d jobs %s at a time", len(open), what)
		}
	}
}

// unfinishedUntil returns the earliest time at which a client can have finished or cancelled a job.
func (q *queueChecker) unfinishedUntil(in *input) int64 {
	if in.firstFinish == noEvent {
		return Forever
	}
	return q.events[in.firstFinish].Start
}

// mayBeRedriven reports whether one of the ops can have changed a job between two times.
func (q *queueChecker) mayBeRedriven(in *input, from, to int64, ops ...Op) bool {
	return slices.ContainsFunc(in.redrives, func(i int) bool {
		e := &q.events[i]
		return slices.Contains(ops, e.Op) && e.Start <= to && e.End >= from
	})
}

// checkLeases checks a job's leases, and returns their spans. It skips a job that may have been delivered before the settings were known.
func (q *queueChecker) checkLeases(in *input) (held []span) {
	if slices.ContainsFunc(in.takes, func(i int) bool { return q.events[i].Start < q.knownAt }) {
		return nil
	}
	leases := q.leasesOf(in)
	q.Leases += len(leases)
	for n := range leases {
		l := &leases[n]
		q.applyAcks(in, l)
		if n > 0 {
			q.checkSuccessor(in, &leases[n-1], l)
		}
		held = append(held, span{l.from, min(l.to, q.unfinishedUntil(in)), l.take})
	}
	q.checkDeaths(in, leases)
	return held
}

// leasesOf groups a job's deliveries by lease, in the order of the leases.
func (q *queueChecker) leasesOf(in *input) (leases []lease) {
	for _, i := range in.takes {
		e := &q.events[i]
		n, found := slices.BinarySearchFunc(leases, e.Job.Lease, func(l lease, number uint64) int { return cmp.Compare(l.number, number) })
		if !found {
			leases = slices.Insert(leases, n, lease{span: span{from: e.End, take: i}, number: e.Job.Lease, attempt: e.Job.Attempt, ending: noEvent})
		} else if first := leases[n].take; e.Job.Worker == "" || e.Job.Worker != q.events[first].Job.Worker {
			q.addViolation(Leased, []int{first, i}, "two workers got the same lease")
		}
		leases[n].to = max(leases[n].to, e.due())
	}
	return leases
}

// applyAcks lets the worker's calls extend and end a lease, and checks that none was refused while it lasted.
func (q *queueChecker) applyAcks(in *input, l *lease) {
	acks := slices.DeleteFunc(slices.Clone(in.acks), func(i int) bool { return q.events[i].Job.Lease != l.number })
	ended := int64(Forever)
	for _, i := range acks {
		switch e := &q.events[i]; {
		case e.Op != Extend:
			ended = min(ended, e.Start)
			l.mayGiveUp = l.mayGiveUp || e.Op == GiveUp
			if e.Outcome == OK {
				l.ending = i
				l.to = max(l.to, e.Start)
			}
		case e.Outcome == OK:
			l.to = max(l.to, e.due())
		}
	}
	l.to = min(l.to, ended)
	for _, i := range acks {
		if e := &q.events[i]; e.Outcome == Refused && e.End < min(ended, q.unfinishedUntil(in)) {
			q.checkStale(i, slices.Concat(in.takes, acks))
		}
	}
}

// checkStale checks a refused call against the earlier deliveries and extensions of its lease. Later ones prove nothing: a new
// leader restarts a lease whose expiry was not committed.
func (q *queueChecker) checkStale(refused int, events []int) {
	e := &q.events[refused]
	for _, i := range events {
		if grant := &q.events[i]; grant.Outcome == OK && grant.Job.Lease == e.Job.Lease && grant.End <= e.Start && e.End < grant.due() {
			q.addViolation(Leased, []int{i, refused}, "the receipt is stale, but its lease lasts until %s", time.Duration(grant.due()))
		}
	}
}

func (q *queueChecker) endedBy(l *lease, op Op) bool {
	return l.ending != noEvent && q.events[l.ending].Op == op
}

// isFatal reports whether the job was certainly dead after a lease.
func (q *queueChecker) isFatal(l *lease) bool {
	return q.endedBy(l, GiveUp) || q.endedBy(l, Retry) && l.attempt >= q.settings.MaxAttempts
}

// checkSuccessor checks the time and the attempt of the lease that follows l.
func (q *queueChecker) checkSuccessor(in *input, l, next *lease) {
	events := []int{l.take, next.take}
	due := l.to
	if l.ending != noEvent {
		e := &q.events[l.ending]
		events, due = slices.Insert(events, 1, l.ending), e.due()
		if e.Job.UsesBackoff {
			due += int64(q.settings.Backoff)
		}
	}
	// A delivery whose response was lost can cost an attempt too, but only after a whole lease.
	unseen := int((next.from - l.to) / max(int64(q.settings.Duration), 1))
	least, most := l.attempt, l.attempt+1+unseen
	switch {
	case q.isFatal(l):
		least = 1
		most = 1 + unseen
		due = l.to
	case q.endedBy(l, Retry):
		least++
	case q.endedBy(l, Release):
		most--
	}
	mayRevive := q.mayBeRedriven(in, l.to, next.from, Redrive, RedriveDead)
	if mayRevive && in.letters > 0 && (l.mayGiveUp || most > q.settings.MaxAttempts) {
		least = 1
	}
	most = min(most, q.settings.MaxAttempts)
	switch {
	case next.from < l.to:
		q.addViolation(Leased, events, "the job was leased again, but its lease lasts until %s", time.Duration(l.to))
	case q.isFatal(l) && !mayRevive:
		q.addViolation(Dead, events, "a dead job was delivered without a redrive")
	case next.from < due && !q.mayBeRedriven(in, l.to, next.from, Redrive):
		q.addViolation(Early, events, "the job is due at %s", time.Duration(due))
	case next.attempt < least || next.attempt > most:
		q.addViolation(Attempts, events, "the next attempt is %d, and must be from %d to %d", next.attempt, least, most)
	}
}

// checkDeaths checks that each death has a letter, and that a job with letters is finished or dead at the end.
func (q *queueChecker) checkDeaths(in *input, leases []lease) {
	deaths := 0
	last := &leases[len(leases)-1]
	for n := range leases {
		if l := &leases[n]; q.isFatal(l) || l != last && leases[n+1].attempt < l.attempt && in.letters > 0 {
			deaths++
		}
	}
	staysDead := q.isFatal(last) && !slices.ContainsFunc(in.redrives, func(i int) bool {
		e := &q.events[i]
		return e.Op == Redrive && e.Outcome == OK && e.Start > q.events[last.ending].End
	})
	switch {
	case in.letters < deaths:
		q.addViolation(Dead, in.acks, "the job has died %d times, and has %d letters", deaths, in.letters)
	case in.letters == deaths && deaths > 0 && !staysDead && in.firstFinish == noEvent:
		q.addViolation(Skipped, in.takes, "no client has handled the job after its redrive")
	}
}
