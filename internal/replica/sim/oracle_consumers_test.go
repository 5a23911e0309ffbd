package sim

import (
	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/wire/record"
)

// The rules for cursors and queues. A third rule says that each input has one output. The check "once", which detects
// duplicate records, covers that rule, because the text of an output names its input.
const (
	ruleStaysDone = "done stays done"    // a call gets no record that was confirmed as done before the call began
	ruleNoSkips   = "nothing is skipped" // only a client, a dead letter or retention finishes a record
)

// consumerHistory records what the clients of cursors and queues have reported and been told.
type consumerHistory struct {
	handled   map[simInput]bool // a client has begun to report it as done
	givenUp   map[simInput]bool // a client has begun to give it up
	confirmed map[simInput]int  // the value of counts.Confirmed before a client first heard that it is done

	leases    map[simInput]map[uint64]*leaseHistory // by number
	revived   map[simInput]bool                     // it was dead, and has been redriven
	cancelled map[jobName]bool                      // an operator has begun to cancel or purge it
	hurried   map[jobName]bool                      // an operator has begun to make it due
}

func newConsumerHistory() consumerHistory {
	return consumerHistory{
		handled: map[simInput]bool{}, givenUp: map[simInput]bool{}, confirmed: map[simInput]int{},
		leases: map[simInput]map[uint64]*leaseHistory{}, revived: map[simInput]bool{}, cancelled: map[jobName]bool{}, hurried: map[jobName]bool{},
	}
}

// inputOf returns the record that came with a token; mu is held.
func (o *oracle) inputOf(token record.Mark) simInput {
	if !token.Queue {
		token.Offset--
	}
	for epoch, c := range o.model.epochs {
		if records := c.topic.records; int(token.Offset) < len(records) && epoch == epochIn(token.Topic, token.Epoch^record.CheckOf(records[token.Offset].appended)) {
			return simInput{c, token.Offset}
		}
	}
	return simInput{o.model.epochs[epochIn(token.Topic, token.Epoch)], token.Offset}
}

// isGone reports whether the consumer can no longer get the record; mu is held.
func (o *oracle) isGone(in simInput) bool {
	r := in.topic.records[in.offset]
	if in.topic.mayLack(in.offset) || r.isTombstone && in.name.Queue || !in.name.Queue && in.topic.hasLostSuccessor(in.offset) {
		return true
	}
	return r.deletedBy != 0 || r.erasedBy != 0 && in.name.Queue || r.hiddenBy != 0 && !in.name.Queue
}

// checkFinish checks that an entry has a reason to finish a record; mu is held.
func (o *oracle) checkFinish(in simInput, mark *record.Mark, output *record.Part) {
	switch {
	case isAction(mark, record.GiveUp, record.Bury):
		o.counts.DeadLetters++
		if !in.hasDeadLetter(output) || !o.consumed.givenUp[in] && mark.Attempt < in.settings.MaxAttempts {
			o.violateLocked(ruleNoSkips, "%s is given up in attempt %d, with the dead letter %+v", in, mark.Attempt, output)
		}
	case o.consumed.handled[in], mark == expiring, mark.Action == record.Yield:
	case isAction(mark, record.Cancel, record.Purge) && o.consumed.cancelled[in.jobName()]:
		o.counts.Cancelled++
	case o.missesTombstone(in):
		o.violateLocked(ruleTombstones, "%s is passed unread, and it deletes a record that was handled", in)
	case o.isGone(in):
		o.counts.Overtaken++
	default:
		o.violateLocked(ruleNoSkips, "%s is finished, and no client has handled it", in)
	}
}

// noteReported adds the record of a token to one of the sets of o.consumed.
func (o *oracle) noteReported(set map[simInput]bool, token record.Mark) {
	o.mu.Lock()
	defer o.mu.Unlock()
	set[o.inputOf(token)] = true
}

// confirmations returns the number of confirmations so far. It is the logical clock by which checkDelivery knows when
// a call began.
func (o *oracle) confirmations() int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.counts.Confirmed
}

// checkConfirmation checks and notes that n has told a client that the record of a token is finished.
func (o *oracle) checkConfirmation(n *simNode, token record.Mark) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !n.alive.Load() || o.found != nil {
		return
	}
	in := o.inputOf(token)
	if !in.isFinished(in.offset) {
		if !in.isRewound && !o.consumed.revived[in] {
			o.violateLocked(ruleStaysDone, "%s confirms %s, and no node has finished it", n.id, in)
		}
		return
	}
	for more := true; more; in.offset-- { // a cursor confirms the earlier records too
		if _, known := o.consumed.confirmed[in]; known {
			break
		}
		o.consumed.confirmed[in] = o.counts.Confirmed
		more = !token.Queue && in.finished[in.offset-1]
	}
	o.counts.Confirmed++
}

// checkDelivery checks a record that a client got from n, and reports whether the client may use it. The parameter
// since is what o.confirmations() returned when the client's call began.
func (o *oracle) checkDelivery(n *simNode, client string, token record.Mark, rec []byte, since int) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !n.alive.Load() || o.found != nil {
		return false
	}
	o.counts.Deliveries++
	in := o.inputOf(token)
	switch at, confirmed := o.consumed.confirmed[in]; {
	case in.simConsumer == nil || int(in.offset) >= len(in.topic.records) ||
		in.text() != string(rec) && !in.topic.records[in.offset].isMadeTombstone(string(rec)) &&
			(token.Queue || in.topic.records[in.offset].erasedBy == 0 || string(rec) != in.topic.records[in.offset].placeholder()),
		token.Queue && record.IsTombstone(rec):
		o.violateLocked("committed only", "%s delivers %q with %s", n.id, rec, token.Token())
	case confirmed && at < since:
		o.violateLocked(ruleStaysDone, "%s delivers %s to a call that began after its confirmation", n.id, in)
	case token.Queue:
		o.checkLease(n, client, token)
	}
	return o.found == nil
}

// unfinished returns a record of simJobs that a consumer has yet to finish or to forget, if there is one.
func (o *oracle) unfinished() (_ simInput, found bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for name, c := range o.model.consumers {
		if dead := c.inState(jobs.Dead); len(dead) > 0 && c.settings.DeadAge > 0 {
			return simInput{c, dead[0]}, true
		}
		for _, offset := range c.openBelow(record.Offset(len(c.topic.records))) {
			if in := (simInput{c, offset}); name.Topic == simJobs && !o.isGone(in) {
				return in, true
			}
		}
	}
	return simInput{}, false
}
