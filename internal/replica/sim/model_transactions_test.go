package sim

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/commitlog"
)

// The rules of transactions, from TRANSACTIONS.md in package replica. The model has one cursor of a group, and no limits.
const (
	ruleWhole       = "one entry decides a transaction"  // T1
	ruleHidden      = "only committed records are read"  // T2
	ruleTimeouts    = "every transaction ends"           // T3
	ruleLate        = "a late request changes nothing"   // T4
	ruleOpenRecords = "storage waits for an open record" // T6
)

// simTransactor is the state of a transactional id.
type simTransactor struct {
	producer, previous entry.Producer
	ticket             uint64
	offsetsTicket      uint64
	pending            *simPending // or nil
	state              machine.TransactionState
	isExpired          bool // its timeout has aborted it, and no call has succeeded since
	opened             uint64
	enrolled           []string
	records            []simLocation
}

// simPending is an offset for simRelay that awaits its transaction's commit.
type simPending struct {
	offset  int64
	addedBy simEntry
}

// simFate is what a transaction has done to a record.
type simFate struct {
	isOpen    bool
	abortedBy simEntry
}

func (x *simTransactor) name() record.Transaction {
	return record.Transaction{ProducerID: x.producer.ID, Opened: x.opened}
}

func (m *simModel) transactorOf(producerID int64) *simTransactor {
	for _, x := range m.transactors {
		if x.producer.ID == producerID {
			return x
		}
	}
	return nil
}

// topicByID also knows the outcomes.
func (m *simModel) topicByID(id uint64) *simTopic {
	if id == record.OutcomesTopicID {
		return m.outcomes
	}
	return m.topics[id-1]
}

// stable returns the offset of the first open record, or else the end.
func (t *simTopic) stable() record.Offset {
	if i := slices.IndexFunc(t.records, func(r simRecord) bool { return r.isOpen }); i >= 0 {
		return record.Offset(i)
	}
	return record.Offset(len(t.records))
}

// stablePosition returns the position that no floor may pass.
func (t *simTopic) stablePosition() record.Position {
	if offset := t.stable(); int(offset) < len(t.records) {
		return t.records[offset].position
	}
	return math.MaxUint64
}

// judgeTransactional returns the verdict on a batch of a transaction, apart from its sequence.
func (m *simModel) judgeTransactional(topic string, k *record.KafkaBatch) machine.PartOutcome {
	switch x := m.transactorOf(k.ProducerID); {
	case x == nil:
		return machine.PartOutcome{Verdict: machine.UnknownProducer}
	case x.producer.Epoch != uint16(k.Epoch):
		return machine.PartOutcome{Verdict: machine.Fenced, Want: uint32(x.producer.Epoch)}
	case !slices.Contains(x.enrolled, topic):
		return machine.PartOutcome{Verdict: machine.NotInTransaction}
	case x.opened != k.Opened:
		return machine.PartOutcome{Verdict: machine.RefusedBefore}
	}
	return machine.PartOutcome{}
}

// openRecords notes that the newest records belong to a producer's transaction.
func (m *simModel) openRecords(producerID int64, count uint32) {
	x := m.transactorOf(producerID)
	for _, at := range m.log[len(m.log)-int(count):] {
		at.record().isOpen = true
		x.records = append(x.records, at)
	}
}

// call carries out a call, and returns its verdict. newProducer is for a new id, since the model cannot predict a hash.
func (m *simModel) call(c *entry.TransactionCall, newProducer entry.Producer) machine.Verdict {
	x := m.transactors[c.ID]
	switch {
	case c.Op == entry.PurgeAborted:
		return machine.Accepted
	case c.Op == entry.ExpireTransaction:
		return m.expire(c)
	case c.Op == entry.InitProducer && x == nil:
		m.transactors[c.ID] = &simTransactor{producer: newProducer, ticket: uint64(m.entry), offsetsTicket: uint64(m.entry)}
		return machine.Accepted
	}
	before := x.producer
	if v := m.callFor(x, c); v != machine.Accepted {
		return v
	}
	if c.Op == entry.AddOffsets || c.Op == entry.AbortTransaction || x.producer != before {
		x.offsetsTicket = uint64(m.entry)
	}
	if c.Op != entry.AddOffsets {
		x.ticket = uint64(m.entry)
		x.isExpired = false
	}
	return machine.Accepted
}

func (m *simModel) callFor(x *simTransactor, c *entry.TransactionCall) machine.Verdict {
	isOpen := x.state == machine.TransactionOpen
	isCommit := c.Op == entry.CommitTransaction
	switch {
	case c.Op == entry.InitProducer:
		return m.initProducer(x, c)
	case c.Producer == x.previous && x.isExpired && c.Op == entry.AbortTransaction:
		return x.resume(c.Ticket)
	case c.Producer == x.previous:
		return machine.PreviousEpoch
	case c.Producer != x.producer:
		return machine.Fenced
	case c.Op == entry.AddOffsets:
		return m.addOffset(x, c)
	case c.Ticket != x.ticket:
		return machine.OldTicket
	case c.Op == entry.AddPartitions:
		return m.enrol(x, c.Partitions)
	case !isOpen && isCommit != (x.state == machine.TransactionCommitted):
		return machine.NotInTransaction
	case isOpen && !x.isDescribedBy(c.Outcome, isCommit):
		return machine.Stale
	case isOpen:
		m.endTransaction(x, c, isCommit)
	}
	return machine.Accepted
}

// addOffset accepts the call even if it refuses the offset.
func (m *simModel) addOffset(x *simTransactor, c *entry.TransactionCall) machine.Verdict {
	switch {
	case c.Ticket != x.offsetsTicket:
		return machine.OldTicket
	case x.state != machine.TransactionOpen:
		return machine.NotInTransaction
	case m.topic(simRelay.Topic) != nil && (m.relayed != nil || m.admitsConsumers(false, 0)):
		x.pending = &simPending{c.Offsets.Offsets[0].Offset, m.entry}
	}
	return machine.Accepted
}

// commitOffset moves simRelay. The offset that was sent last counts, whichever is committed last.
func (m *simModel) commitOffset(p simPending) {
	m.relayed = new(min(record.Offset(p.offset), record.Offset(len(m.topic(simRelay.Topic).records))))
	for _, other := range m.transactors {
		if other.pending != nil && other.pending.addedBy <= p.addedBy {
			other.pending = nil
		}
	}
}

// resume gives the producer its epoch back, as if it had aborted the expired transaction itself.
func (x *simTransactor) resume(ticket uint64) machine.Verdict {
	if ticket != x.ticket {
		return machine.OldTicket
	}
	x.producer = x.previous
	x.previous = entry.Producer{}
	return machine.Accepted
}

// isDescribedBy reports whether the leader has written the right outcome into a call.
func (x *simTransactor) isDescribedBy(outcome []byte, isCommit bool) bool {
	if x.state != machine.TransactionOpen {
		return outcome == nil
	}
	o, err := entry.DecodeOutcome(outcome)
	var offsets []entry.OutcomeOffset
	if isCommit && x.pending != nil {
		offsets = append(offsets, entry.OutcomeOffset{Group: simRelay.Name, Topic: simRelay.Topic, Offset: x.pending.offset})
	}
	return err == nil && o.Transaction == x.name() && o.IsCommit == isCommit && slices.Equal(o.Offsets, offsets)
}

func (m *simModel) initProducer(x *simTransactor, c *entry.TransactionCall) machine.Verdict {
	isNamed := c.Producer != entry.Producer{}
	switch {
	case isNamed && c.Producer != x.producer && c.Producer != x.previous:
		return machine.Fenced
	case x.state == machine.TransactionOpen && c.Ticket != x.ticket:
		return machine.OldTicket
	case isNamed && c.Producer == x.previous:
		return machine.Accepted
	case !x.isDescribedBy(c.Outcome, false):
		return machine.Stale
	}
	m.endTransaction(x, c, false)
	x.state = machine.NoTransaction
	x.previous = c.Producer
	x.producer.Epoch++
	return machine.Accepted
}

func (m *simModel) enrol(x *simTransactor, partitions []string) machine.Verdict {
	if slices.ContainsFunc(partitions, func(name string) bool { return m.topic(name) == nil }) {
		return machine.NotFound
	}
	if x.state != machine.TransactionOpen {
		x.state = machine.TransactionOpen
		x.opened = uint64(m.entry)
	}
	x.enrolled = append(x.enrolled, partitions...)
	return machine.Accepted
}

func (m *simModel) expire(c *entry.TransactionCall) machine.Verdict {
	o, _ := entry.DecodeOutcome(c.Outcome) // the machine has decoded it
	x := m.transactorOf(o.ProducerID)
	if x == nil || x.state != machine.TransactionOpen || x.name() != o.Transaction {
		return machine.NotInTransaction
	}
	m.endTransaction(x, c, false)
	x.previous = x.producer
	x.producer.Epoch++
	x.ticket = uint64(m.entry)
	x.offsetsTicket = x.ticket
	x.isExpired = m.format >= entry.Format6
	return machine.Accepted
}

func (m *simModel) endTransaction(x *simTransactor, c *entry.TransactionCall, isCommit bool) {
	if x.records != nil {
		m.append(m.outcomes, &record.Part{Records: c.Outcome}, c.Time)
	}
	for _, at := range x.records {
		at.record().isOpen = false
		if !isCommit {
			at.record().abortedBy = m.entry
			at.topic.unindex(record.Offset(at.offset))
		}
	}
	x.state = machine.TransactionAborted
	if isCommit {
		x.state = machine.TransactionCommitted
	}
	if isCommit && x.pending != nil {
		m.commitOffset(*x.pending)
	}
	x.pending = nil
	x.enrolled = nil
	x.records = nil
}

// unindex takes an aborted value out of its key, so that it replaces nothing. Transactions write no tombstones here.
func (t *simTopic) unindex(offset record.Offset) {
	r := &t.records[offset]
	if !r.isIndexed {
		return
	}
	key := keyOf(r.text)
	t.byKey[key] = slices.DeleteFunc(t.byKey[key], func(at record.Offset) bool { return at == offset })
	for _, at := range t.byKey[key] {
		if t.records[at].successor == offset {
			t.records[at].successor = r.successor
		}
	}
	r.simKeyRow = simKeyRow{}
}

// checkCall compares the decision about a call with the model's. It returns pub without the call's outcome; mu is held.
func (o *oracle) checkCall(id string, c *entry.TransactionCall, got machine.TransactionResult, pub []commitlog.Applied) []commitlog.Applied {
	m := o.model
	m.entry = simEntry(o.applied)
	position := m.next
	var decided []simLocation
	if x := m.transactors[c.ID]; x != nil {
		decided = x.records
	}
	want := m.call(c, got.Producer)
	o.file.printf(id, "applies entry %d: %v, by %+v with ticket %d, verdict %v", o.applied, c, c.Producer, c.Ticket, want)
	switch x := m.transactors[c.ID]; {
	case want == machine.OldTicket && got.Verdict != want:
		o.violateLocked(ruleLate, "%s decides %q about %v in entry %d, with the ticket %d in place of %d", id, got.Verdict, c, o.applied, c.Ticket, x.ticket)
	case got.Verdict != want, want == machine.Accepted && x != nil && !x.isResultOf(c, got):
		o.violateLocked(ruleWhole, "%s decides %+v about %v in entry %d; want %q and %+v", id, got, c, o.applied, want, x)
	case want == machine.OldTicket:
		o.counts.OldTickets++
	case want == machine.Accepted && c.Op == entry.ExpireTransaction:
		o.counts.TimedOut++
	}
	for _, at := range decided {
		if r := at.record(); !r.isOpen && r.abortedBy == 0 && strings.Contains(r.text, doomed) {
			o.violateLocked(ruleLate, "entry %d commits %q, which its producer has never wanted to commit", o.applied, r.text)
		}
	}
	if m.next == position {
		return pub
	}
	o.content = append(o.content, m.log[position].record().text)
	o.entryIndexes = append(o.entryIndexes, o.applied)
	if len(pub) == 0 || pub[0].FirstOffset != uint64(position) || pub[0].Link.Topic != record.OutcomesTopicID {
		o.violateLocked(ruleWhole, "%s publishes %+v for an outcome at position %d", id, pub, position)
		return pub
	}
	return pub[1:]
}

// isResultOf reports whether an accepted call has returned the producer and the ticket that x now has.
func (x *simTransactor) isResultOf(c *entry.TransactionCall, got machine.TransactionResult) bool {
	hasTicket := c.Op == entry.AddOffsets || got.Tickets.Calls == x.ticket
	return got.Producer == x.producer && got.Tickets.Offsets == x.offsetsTicket && hasTicket
}

// checkOpenRecords compares the open and aborted records, and simRelay, with the model's, after each entry; mu is held.
func (o *oracle) checkOpenRecords(m *machine.Machine) {
	o.model.outcomes.raiseFloor(o.applied, m.Lowest)
	if m.HasTopics() {
		if got, want := m.Consumer(simRelay), o.model.relayed; (got == nil) != (want == nil) || got != nil && got.Next != *want {
			o.violateLocked(ruleWhole, "after entry %d, the cursor %s is %+v; want offset %d", o.applied, simRelay, got, *cmp.Or(want, new(record.Offset)))
		}
	}
	for _, name := range simLedgers {
		t := o.model.topic(name)
		if t == nil || o.found != nil {
			continue
		}
		actual, _ := m.TopicByID(t.id)
		if actual.Floor > t.stablePosition() || m.Lowest > t.stablePosition() || t.compaction.Through > t.stable() {
			o.violateLocked(ruleOpenRecords, "entry %d passes the open record %d of %s: floor %d, %+v", o.applied, t.stable(), name, actual.Floor, t.compaction)
		}
		for offset := t.lowest; offset < len(t.records); offset++ {
			r := &t.records[offset]
			isAborted := r.abortedBy != 0 && !r.abortedBy.isBy(m.Manifest().Purged)
			if actual.Transactions.Open.Has(record.Offset(offset)) != r.isOpen || m.Manifest().Aborted.Has(t.id, record.Offset(offset)) != isAborted {
				o.violateLocked(ruleWhole, "after entry %d, record %d of %s is not %+v", o.applied, offset, name, r.simFate)
			}
		}
	}
}
