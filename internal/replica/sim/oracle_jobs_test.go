package sim

import (
	"fmt"
	"time"

	"github.com/logd-io/logd/internal/replica/leader/dispatch"
	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
)

// The further rules for queues. The model shows that the state machine follows its entries. These checks show that
// leaders propose the right ones.
const (
	ruleJobRows   = "job rows"
	ruleNotEarly  = "no job runs early"
	ruleLeaseKept = "a worker keeps its lease" // whoever leads
	ruleOneHolder = "one holder"               // of a lease, and of a key
	ruleInOrder   = "jobs in order"            // those of a key, and all with a max_in_flight of 1
)

// jobName identifies a job as operators do, in whichever epoch their call arrives.
type jobName struct {
	queue  record.Consumer
	offset record.Offset
}

func (in simInput) jobName() jobName { return jobName{in.name, in.offset} }

// leaseHistory is what the holder of a lease has done and been told.
type leaseHistory struct {
	holder     string
	promised   time.Time // it lasts at least until then
	expired    time.Time // when an entry ended it against its holder's will
	isReturned bool      // its holder has begun to end it

	nextAttempt uint8 // its holder has delayed this attempt until notBefore
	notBefore   time.Time
}

// lease returns the history of a lease; mu is held.
func (o *oracle) lease(in simInput, number uint64) *leaseHistory {
	all := o.consumed.leases
	if all[in] == nil {
		all[in] = map[uint64]*leaseHistory{}
	}
	if all[in][number] == nil {
		all[in][number] = new(leaseHistory)
	}
	return all[in][number]
}

// noteOperated adds jobs to one of the sets of o.consumed.
func (o *oracle) noteOperated(set map[jobName]bool, queue record.Consumer, offsets ...record.Offset) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, offset := range offsets {
		set[jobName{queue, offset}] = true
	}
}

// checkJobChange checks a mark that is about to change a job; mu is held.
func (o *oracle) checkJobChange(in simInput, mark *record.Mark) {
	j := in.job(in.offset)
	o.logEventLocked(in.name.Name, fmt.Sprintf("action %d on the %s job %d, lease %x", mark.Action, j.state, in.offset, mark.Term))
	switch mark.Action {
	case record.Lease:
		o.counts.Leases++
		if time.Now().Before(j.due.Time()) {
			o.violateLocked(ruleNotEarly, "%s is leased %v early", in, time.Until(j.due.Time()))
		}
		for _, offset := range in.inState(jobs.Leased) {
			if other := (simInput{in.simConsumer, offset}); in.sharesKey(other) && !in.isKeyTaken(mark) && !o.isGone(other) {
				o.violateLocked(ruleOneHolder, "%s is leased while record %d holds its key", in, offset)
			}
		}
	case record.Release, record.Fail, record.Bury:
		if l := o.lease(in, mark.Term); !l.isReturned {
			o.counts.Expiries++
			l.expired = time.Now()
			o.checkPromise(in, l)
		}
	case record.Redrive:
		o.counts.Redriven++
		if j.is(jobs.Dead) {
			o.consumed.revived[in] = true
			delete(o.consumed.confirmed, in)
		}
	case record.Yield:
		o.counts.Yielded++
		if !in.loss.mayYield { // no seed lasts the week after which other queues may
			o.violateLocked(ruleYields, "%s is yielded, and no reader has created that queue", in)
		}
	case record.Adopt:
		o.counts.Adopted++
	case record.Block:
		o.counts.Blocked++
	case record.Forget:
		o.counts.Forgotten++
	default:
	}
}

func (in simInput) sharesKey(other simInput) bool {
	key := string(record.KeyField([]byte(in.text())))
	isByKey := in.settings.ByKey && !in.hasChangedRules
	return isByKey && key != "" && key == string(record.KeyField([]byte(other.text())))
}

// isInLine reports whether a job keeps its order. Scheduled and redriven jobs join the line when they are picked. mu is held.
func (o *oracle) isInLine(in simInput) bool {
	return in.topic.records[in.offset].due == 0 && !o.consumed.revived[in]
}

// checkLease checks what a queue promises about a delivery; mu is held. The model may be ahead of n, which only
// takes jobs out of the line.
func (o *oracle) checkLease(n *simNode, worker string, receipt record.Mark) {
	in := o.inputOf(receipt)
	l := o.lease(in, receipt.Term)
	if l.holder != "" && l.holder != worker {
		o.violateLocked(ruleOneHolder, "%s gives attempt %d of %s to %s and to %s", n.id, receipt.Attempt, in, l.holder, worker)
	}
	l.holder = worker
	earlier := in.openBelow(in.offset)
	if receipt.Attempt > in.settings.MaxAttempts && !in.hasChangedRules {
		o.violateLocked("consumers", "%s delivers attempt %d of %s behind %d open records, with %+v", n.id, receipt.Attempt, in, len(earlier), in.settings)
	}
	for _, offset := range earlier {
		// A leader that adopts the lease of a deleted record cannot know its key.
		if other := (simInput{in.simConsumer, offset}); (in.isStrict || in.sharesKey(other) && !o.isGone(other)) && o.isInLine(in) && o.isInLine(other) {
			o.violateLocked(ruleInOrder, "%s delivers %s while record %d is open, with %+v", n.id, in, offset, in.settings)
		}
	}
	early := time.Until(in.topic.records[in.offset].due.Time())
	for number, l := range o.consumed.leases[in] {
		if number < receipt.Term && l.nextAttempt == receipt.Attempt {
			early = max(early, time.Until(l.notBefore))
		}
	}
	if early > 0 && !o.consumed.hurried[in.jobName()] && !o.consumed.revived[in] {
		o.violateLocked(ruleNotEarly, "%s delivers attempt %d of %s %v early", n.id, receipt.Attempt, in, early)
	}
}

// notePromise notes that n has told a worker how long its lease lasts.
func (o *oracle) notePromise(n *simNode, receipt record.Mark, until time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	in := o.inputOf(receipt)
	if l := o.lease(in, receipt.Term); n.alive.Load() && until.After(l.promised) {
		l.promised = until
		o.checkPromise(in, l)
	}
}

// checkPromise checks that a lease has not expired too soon; mu is held.
func (o *oracle) checkPromise(in simInput, l *leaseHistory) {
	if !l.expired.IsZero() && l.expired.Before(l.promised) {
		o.violateLocked(ruleLeaseKept, "%s loses %s %v early", l.holder, in, l.promised.Sub(l.expired))
	}
}

// noteReturned notes that a worker begins to end its lease.
func (o *oracle) noteReturned(receipt record.Mark) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.lease(o.inputOf(receipt), receipt.Term).isReturned = true
}

// noteDelay notes that n has accepted a retry or a release.
func (o *oracle) noteDelay(n *simNode, receipt record.Mark, a dispatch.Action, until time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	in := o.inputOf(receipt)
	switch l := o.lease(in, receipt.Term); {
	case !n.alive.Load():
	case a == dispatch.Retry:
		l.nextAttempt, l.notBefore = receipt.Attempt+1, until
	default:
		l.nextAttempt, l.notBefore = receipt.Attempt, until
	}
}

// checkExtension checks that n refuses to extend a lease only if it is over.
func (o *oracle) checkExtension(n *simNode, receipt record.Mark, v machine.Verdict) {
	o.mu.Lock()
	defer o.mu.Unlock()
	in := o.inputOf(receipt)
	switch l := o.lease(in, receipt.Term); {
	case !n.alive.Load(), l.isReturned, !time.Now().Before(l.promised), in.isFinished(in.offset), o.model.consumers[in.name] != in.simConsumer:
	case v != machine.Accepted:
		o.violateLocked(ruleLeaseKept, "%s refuses to extend %s, with %v left: %s", n.id, in, time.Until(l.promised), v)
	case o.leaders[receipt.Term>>32] != n.id:
		o.counts.Inherited++
	}
}
