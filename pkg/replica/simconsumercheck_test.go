package replica

import (
	"bytes"

	"github.com/logd-io/logd/pkg/record"
)

// The rules for cursors and queues. A third rule says that each input has one output. The check "once", which detects
// duplicate records, covers that rule, because the text of an output names its input.
const (
	ruleStaysDone = "done stays done"    // a call gets no record that was confirmed as done before the call began
	ruleNoSkips   = "nothing is skipped" // only a client, a dead letter or retention finishes a record
)

// consumerHistory records what the clients of cursors and queues have reported and been told.
type consumerHistory struct {
	handled   map[simInput]bool      // a client has begun to report it as done
	givenUp   map[simInput]bool      // a client has begun to give it up
	confirmed map[simInput]int       // the value of counts.Confirmed before a client first heard that it is done
	holders   map[record.Mark]string // the worker of each receipt
	start     record.Position        // the highest position at which any node's log has begun
}

func newConsumerHistory() consumerHistory {
	return consumerHistory{handled: map[simInput]bool{}, givenUp: map[simInput]bool{}, confirmed: map[simInput]int{}, holders: map[record.Mark]string{}}
}

// inputOf returns the record that came with a token; mu is held.
func (o *oracle) inputOf(token record.Mark) simInput {
	if !token.Queue {
		token.Offset--
	}
	return simInput{o.model.epochs[token.Epoch], token.Offset}
}

// isGone reports whether some node has dropped the record from its log; mu is held. After a crafted checkpoint, a
// node's log may start later than retention requires.
func (o *oracle) isGone(in simInput) bool {
	return int(in.offset) < in.topic.lowest || in.topic.deleted != nil || in.topic.records[in.offset].position < o.consumed.start
}

// checkFinish checks that an entry has a reason to finish a record; mu is held.
func (o *oracle) checkFinish(in simInput, mark *record.Mark, output *record.Part) {
	switch {
	case mark.Action == record.GiveUp:
		o.counts.DeadLetters++
		if !in.hasDeadLetter(output) || !o.consumed.givenUp[in] && mark.Attempt < in.settings.MaxAttempts {
			o.violateLocked(ruleNoSkips, "%s is given up in attempt %d, with the dead letter %+v", in, mark.Attempt, output)
		}
	case o.consumed.handled[in]:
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
		o.violateLocked(ruleStaysDone, "%s confirms %s, and no node has finished it", n.id, in)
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
	case in.simConsumer == nil || int(in.offset) >= len(in.topic.records) || in.text() != string(rec):
		o.violateLocked("committed only", "%s delivers %q with %s", n.id, rec, token.Token())
	case confirmed && at < since:
		o.violateLocked(ruleStaysDone, "%s delivers %s to a call that began after its confirmation", n.id, in)
	case token.Queue:
		o.checkLease(n, client, token)
	}
	return o.found == nil
}

// checkLease checks what a queue promises about a delivery; mu is held. The model may be ahead of n, which only
// makes fewer records open.
func (o *oracle) checkLease(n *simNode, worker string, receipt record.Mark) {
	in := o.inputOf(receipt)
	if holder, held := o.consumed.holders[receipt]; held && holder != worker {
		o.violateLocked("one holder", "%s gives attempt %d of %s to %s and to %s", n.id, receipt.Attempt, in, holder, worker)
	}
	o.consumed.holders[receipt] = worker
	earlier := in.openBelow(in.offset)
	if len(earlier) >= int(in.settings.MaxOpen) || receipt.Attempt > in.settings.MaxAttempts {
		o.violateLocked("consumers", "%s delivers attempt %d of %s behind %d open records, with %+v", n.id, receipt.Attempt, in, len(earlier), in.settings)
	}
	key := record.KeyField([]byte(in.text()))
	for _, offset := range earlier {
		if in.settings.ByKey && len(key) > 0 && bytes.Equal(key, record.KeyField([]byte(in.topic.records[offset].text))) {
			o.violateLocked("order by key", "%s delivers %s while record %d with its key is open", n.id, in, offset)
		}
	}
}

// unfinished returns a record of simJobs that a consumer has yet to finish, if there is one.
func (o *oracle) unfinished() (_ simInput, found bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for name, c := range o.model.consumers {
		for _, offset := range c.openBelow(record.Offset(len(c.topic.records))) {
			if in := (simInput{c, offset}); name.Topic == simJobs && !o.isGone(in) {
				return in, true
			}
		}
	}
	return simInput{}, false
}
