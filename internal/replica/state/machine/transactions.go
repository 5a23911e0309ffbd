package machine

import (
	"bytes"
	"maps"
	"slices"
	"strings"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
)

// This file has the rules of Kafka's transactions. TRANSACTIONS.md, in package replica, has their reasons.

// transactions is the state of all transactions, apart from the ranges that readers need. It is empty before format 5.
type transactions struct {
	ids        *transactionalIDs
	enrolments *enrolments
	ranges     ranges
}

func newTransactions() *transactions {
	return &transactions{ids: newTransactionalIDs(), enrolments: newEnrolments(), ranges: ranges{
		quota: newQuota(MaxTransactionRanges), firstOpen: make(map[record.Transaction]map[uint64]record.Offset),
	}}
}

// transactionSections returns the tables of transactions, if the format has them.
func (s *topics) transactionSections() []section {
	if s.Format < entry.Format5 {
		return nil
	}
	tx := s.transactions
	return []section{
		{19, "transactional_ids", tx.ids, loader(tx.ids.Table, tx.restoreID)},
		{20, "enrolments", tx.enrolments, loader(tx.enrolments.Table, tx.restoreEnrolment)},
		{21, "open_ranges", openSection{s}, openSection{s}.load},
		{22, "aborted_ranges", abortedSection{s}, abortedSection{s}.load},
	}
}

func (tx *transactions) restoreID(x *TransactionalID) error {
	if x.State == TransactionOpen {
		tx.enrolments.quota.charge(x.Owner, 1)
	}
	return tx.ids.restore(x)
}

// TransactionUsage says how full the tables of transactions are. Each fullness is the highest fraction that is in use, of the
// limit or of any principal's share.
type TransactionUsage struct {
	IDs, Open, AbortedRanges         int
	EnrolmentFullness, RangeFullness float64
}

// TransactionUsage returns how full the tables of transactions are.
func (m *Machine) TransactionUsage() TransactionUsage {
	if m.topics == nil {
		return TransactionUsage{}
	}
	tx := m.topics.transactions
	return TransactionUsage{
		IDs: tx.ids.Len(), Open: len(tx.ids.open), AbortedRanges: m.topics.packs.Aborted.Len(),
		EnrolmentFullness: tx.enrolments.quota.fullness(), RangeFullness: tx.ranges.quota.fullness(),
	}
}

// TransactionResult is the outcome of a call about a transaction.
type TransactionResult struct {
	Verdict  Verdict
	Producer entry.Producer // Accepted: the id's producer after the call
	// Tickets has those that the caller's connection may use next. A zero says to keep the one that it has.
	Tickets Tickets
}

// OutcomeFor returns the entry.TransactionCall.Outcome that a producer's call needs now, or nil if it would end no transaction.
func (m *Machine) OutcomeFor(c *entry.TransactionCall) []byte {
	x, _ := m.TransactionalID(c.ID)
	mayEnd := c.Op == entry.InitProducer || c.Op == entry.CommitTransaction || c.Op == entry.AbortTransaction
	if !mayEnd || x.State != TransactionOpen {
		return nil
	}
	o := entry.Outcome{Transaction: x.Transaction(), IsCommit: c.Op == entry.CommitTransaction}
	for e := range m.topics.transactions.enrolments.of(x.Producer.ID) {
		if e.group != "" && o.IsCommit {
			o.Offsets = append(o.Offsets, entry.OutcomeOffset{Group: e.group, Topic: e.topic, Offset: e.offset})
		}
	}
	return o.Encode()
}

// decideCall returns the verdict on a call about a transaction, and carries it out. Outcome.Marks has a verdict for each
// partition or offset, if the call has got that far.
func (m *Machine) decideCall(b *entry.Batch, result *Result) Outcome {
	o := Outcome{HasCall: true}
	c := b.Call
	switch c.Op {
	case entry.InitProducer:
		o.Call = m.initProducer(b, result)
	case entry.ExpireTransaction:
		o.Call.Verdict = m.expire(b, result)
	case entry.CopyOutcome:
		o.Call.Verdict = m.copyOutcome(b, result)
	case entry.PurgeAborted:
		m.topics.packs.RequestPurge(m.Applied, m.Next)
	default:
		o.Call, o.Marks = m.continueTransaction(b, result)
	}
	return o
}

// initProducer gives a transactional id to a new instance of its producer, and fences all others.
func (m *Machine) initProducer(b *entry.Batch, result *Result) TransactionResult {
	c := b.Call
	ids := m.topics.transactions.ids
	x, exists := m.TransactionalID(c.ID)
	isNamed := c.Producer != entry.Producer{}
	switch {
	case !exists && !ids.makeSpace():
		return TransactionResult{Verdict: TransactionsFull}
	case !exists:
		x = TransactionalID{ID: c.ID, Producer: ids.newProducer(m.Hash)} // Flink relies on the epoch 0
	case isNamed && c.Producer != x.Producer && c.Producer != x.Previous:
		return TransactionResult{Verdict: Fenced}
	case x.State == TransactionOpen && c.Ticket != x.Tickets.Calls:
		// A late request would abort the transaction that its own repetition has made possible.
		return TransactionResult{Verdict: OldTicket, Tickets: Tickets{Calls: x.Tickets.Calls}}
	case isNamed && c.Producer == x.Previous:
		// The client repeats its call, or recovers from a timeout. The new epoch is already its own.
		return m.renewTickets(x, false)
	case !bytes.Equal(c.Outcome, m.OutcomeFor(c)):
		return TransactionResult{Verdict: Stale}
	default:
		if x.State == TransactionOpen {
			x = m.endTransaction(b, x, false, result)
		}
		x.Previous = c.Producer
		x.Producer = ids.successor(x.Producer, m.Hash)
	}
	x.State = NoTransaction
	x.Timeout = c.Timeout
	x.Owner = c.Owner
	return m.renewTickets(x, true)
}

// renewTickets stores x after a call that has run, and returns the call's result.
func (m *Machine) renewTickets(x TransactionalID, withOffsets bool) TransactionResult {
	x.IsExpired = false
	x.Tickets.Calls = m.Applied
	if withOffsets {
		x.Tickets.Offsets = m.Applied
	}
	m.topics.transactions.ids.put(x)
	return TransactionResult{Producer: x.Producer, Tickets: x.Tickets}
}

// judgeProducer returns Accepted if p is the current producer of x, which may be nil.
func (x *TransactionalID) judgeProducer(p entry.Producer) Verdict {
	switch {
	case x == nil || p.ID == 0:
		return UnknownProducer
	case p == x.Producer:
		return Accepted
	case p == x.Previous:
		return PreviousEpoch
	case p.ID != x.Producer.ID:
		return UnknownProducer
	}
	return Fenced
}

// continueTransaction decides the calls that need the id's current producer and a ticket.
func (m *Machine) continueTransaction(b *entry.Batch, result *Result) (TransactionResult, []Verdict) {
	c := b.Call
	x := m.topics.transactions.ids.Get(c.ID)
	v := x.judgeProducer(c.Producer)
	isAbortAfterExpiry := v == PreviousEpoch && x.IsExpired && c.Op == entry.AbortTransaction
	switch {
	case v != Accepted && !isAbortAfterExpiry:
		return TransactionResult{Verdict: v}, nil
	case c.Op == entry.AddOffsets && c.Ticket != x.Tickets.Offsets:
		return TransactionResult{Verdict: OldTicket, Tickets: Tickets{Offsets: x.Tickets.Offsets}}, nil
	case c.Op == entry.AddOffsets:
		return m.addOffsets(c, *x, result)
	case c.Ticket != x.Tickets.Calls:
		return TransactionResult{Verdict: OldTicket, Tickets: Tickets{Calls: x.Tickets.Calls}}, nil
	case c.Op == entry.AddPartitions:
		return m.addPartitions(c, *x, result)
	case isAbortAfterExpiry:
		return m.returnEpoch(*x), nil
	}
	return m.endByProducer(b, *x, result), nil
}

// returnEpoch lets a producer go on that aborts its expired transaction. It expects none of those records any more, and the
// response to an abort cannot tell it a new epoch. So x becomes what it would be if the abort had come in time.
func (m *Machine) returnEpoch(x TransactionalID) TransactionResult {
	x.Producer = x.Previous
	x.Previous = entry.Producer{}
	return m.renewTickets(x, true)
}

// addPartitions opens the transaction, and enrols all partitions of the call or none.
func (m *Machine) addPartitions(c *entry.TransactionCall, x TransactionalID, result *Result) (TransactionResult, []Verdict) {
	s := m.topics
	verdicts := make([]Verdict, len(c.Partitions))
	for i, name := range c.Partitions {
		verdicts[i] = s.judgeEnrolment(&x, name)
	}
	if i := slices.IndexFunc(verdicts, func(v Verdict) bool { return v != Accepted }); i >= 0 {
		return TransactionResult{Verdict: verdicts[i]}, verdicts
	}
	var rows []enrolment
	for _, name := range slices.Compact(slices.Sorted(slices.Values(c.Partitions))) {
		rows = append(rows, enrolment{enrolmentKey: enrolmentKey{producerID: x.Producer.ID, topic: name}})
	}
	if v := s.transactions.judgeEnrolments(&x, rows); v != Accepted {
		return TransactionResult{Verdict: v}, nil
	}
	if x.State != TransactionOpen {
		x.State = TransactionOpen
		x.Opened = m.Applied
		x.OpenTime = c.Time
		s.transactions.enrolments.quota.charge(x.Owner, 1)
	}
	r := m.renewTickets(x, false)
	for _, e := range rows {
		s.transactions.enrol(e)
		s.useTransactions(s.ids[e.topic], result)
	}
	return r, verdicts
}

// judgeEnrolment returns Accepted if the transaction of x may write to the named partition.
func (s *topics) judgeEnrolment(x *TransactionalID, name string) Verdict {
	t := s.byName(name)
	switch {
	case t != nil && t.TakesTransactions() && s.passesFence(x.Transaction(), name):
		return Accepted
	case IsRestoring(s.links, name):
		return Restoring
	case t == nil:
		return NotFound
	case !t.TakesTransactions():
		return RefusesTransactions
	}
	return s.checkWritable(name)
}

// TakesTransactions reports whether the topic may get holes by an abort. An auditor would take those in an append-only topic for
// tampering. The readers of the default topic and of dead letters count on consecutive offsets.
func (t *Topic) TakesTransactions() bool {
	return !t.Config.AppendOnly && t.ID != record.DefaultTopicID && !strings.HasSuffix(t.Name, record.DeadSuffix)
}

// useTransactions lets a partition have holes from now on.
func (s *topics) useTransactions(id uint64, result *Result) {
	if !s.byID.Get(id).Transactions.IsUsed {
		s.byID.Edit(id).Transactions.IsUsed = true
		s.Changes++
		result.TouchedTopics = append(result.TouchedTopics, id)
	}
}

// addOffsets stores the offsets that the group would accept now. The commit cannot refuse them any more (T1).
func (m *Machine) addOffsets(c *entry.TransactionCall, x TransactionalID, result *Result) (TransactionResult, []Verdict) {
	s := m.topics
	if x.State != TransactionOpen {
		return TransactionResult{Verdict: NotInTransaction}, nil
	}
	commit := c.Offsets
	judge := m.pendingJudge(commit)
	verdicts := make([]Verdict, len(commit.Offsets))
	byTopic := make(map[string]enrolment) // the last offset of a partition counts
	for i := range commit.Offsets {
		o := &commit.Offsets[i]
		verdicts[i] = m.judgePending(x.Transaction(), judge, commit, o)
		if verdicts[i] == Accepted {
			byTopic[o.Topic] = enrolment{enrolmentKey{x.Producer.ID, commit.Group, o.Topic}, o.Offset, o.Metadata, commit.Creator, m.Applied}
		}
	}
	rows := slices.Collect(maps.Values(byTopic)) // their order changes no result
	if v := s.transactions.judgeEnrolments(&x, rows); v != Accepted {
		return TransactionResult{Verdict: v}, nil
	}
	x.Tickets.Offsets = m.Applied
	s.transactions.ids.put(x)
	for _, e := range rows {
		s.transactions.enrol(e)
	}
	if len(rows) > 0 {
		s.groups.noteCommit(commit.Group, commit.Creator, c.Time, result)
	}
	return TransactionResult{Producer: x.Producer, Tickets: Tickets{Offsets: x.Tickets.Offsets}}, verdicts
}

// pendingJudge is commitJudge with Kafka's exceptions for a transaction.
func (m *Machine) pendingJudge(c *entry.GroupCommit) func(*Topic) Verdict {
	gs := m.topics.groups
	if g := gs.get(c.Group, c.Creator); c.Generation < 0 && c.Member == "" && c.InstanceID == "" && g.MemberCount > 0 {
		// Older clients name no member. They rely on one transactional id for each partition instead.
		return func(*Topic) Verdict { return Accepted }
	}
	judge := m.commitJudge(c)
	return func(t *Topic) Verdict {
		switch v := judge(t); v {
		case Rebalancing: // the partition's next owner waits for the pending offset
			return Accepted
		case Stale:
			return OldGeneration
		default:
			return v
		}
	}
}

func (m *Machine) judgePending(name record.Transaction, judge func(*Topic) Verdict, c *entry.GroupCommit, o *entry.GroupOffset) Verdict {
	t := m.topics.byName(o.Topic)
	if t == nil {
		return NotFound
	}
	if v := judge(t); v != Accepted {
		return v
	}
	if m.topics.passesFence(name, t.Name) {
		return m.topics.judgeCursor(t, c, o)
	}
	return m.topics.judgeOffset(t, c, o)
}

// endByProducer decides a producer's commit or abort.
func (m *Machine) endByProducer(b *entry.Batch, x TransactionalID, result *Result) TransactionResult {
	isCommit := b.Call.Op == entry.CommitTransaction
	switch {
	case x.State != TransactionOpen && isCommit != (x.State == TransactionCommitted):
		return TransactionResult{Verdict: NotInTransaction}
	case x.State != TransactionOpen: // the client repeats its call, or aborts before any transaction
	case !bytes.Equal(b.Call.Outcome, m.OutcomeFor(b.Call)):
		return TransactionResult{Verdict: Stale}
	default:
		x = m.endTransaction(b, x, isCommit, result)
	}
	// A client may abort while its offsets are in flight. Those must not reach its next transaction.
	return m.renewTickets(x, !isCommit)
}

// expire aborts a transaction that its producer has not ended. It also serves for open records that no id has any more, as
// after a promotion or a restore.
func (m *Machine) expire(b *entry.Batch, result *Result) Verdict {
	s := m.topics
	o, _ := entry.DecodeOutcome(b.Call.Outcome) // TransactionCall.Check has accepted it
	x := s.transactions.ids.ofProducer(o.ProducerID)
	switch {
	case o.IsCommit:
		return Refused
	case x != nil && x.State == TransactionOpen && x.Transaction() == o.Transaction:
		ended := m.endTransaction(b, *x, false, result)
		// In the old epoch, the producer would take the rest of its records for the whole transaction.
		ended.Previous = ended.Producer
		ended.Producer = s.transactions.ids.successor(ended.Producer, m.Hash)
		ended.Tickets = Tickets{Calls: m.Applied, Offsets: m.Applied}
		ended.IsExpired = s.Format >= entry.Format6
		s.transactions.ids.put(ended)
		return Accepted
	}
	partitions := s.ownPartitionsOf(o.Transaction)
	if len(partitions) == 0 {
		return NotInTransaction
	}
	m.decideRecords(b, &o, partitions, result)
	return Accepted
}

// endTransaction decides all records and offsets of the open transaction of x (T1). It returns x as it is afterwards, which the
// caller must store.
func (m *Machine) endTransaction(b *entry.Batch, x TransactionalID, isCommit bool, result *Result) TransactionalID {
	s := m.topics
	tx := s.transactions
	var rows []enrolment
	for e := range tx.enrolments.of(x.Producer.ID) {
		rows = append(rows, *e)
	}
	tx.unenrol(rows...)
	tx.enrolments.quota.charge(x.Owner, -1)
	o := entry.Outcome{Transaction: x.Transaction(), IsCommit: isCommit}
	if partitions := tx.ranges.partitionsOf(o.Transaction); len(partitions) > 0 {
		m.decideRecords(b, &o, partitions, result)
	}
	for i := range rows {
		if e := &rows[i]; isCommit && e.group != "" {
			m.commitPending(e, b.Call.Time, result)
		}
	}
	x.enrolled = enrolledCounts{}
	x.State = TransactionAborted
	if isCommit {
		x.State = TransactionCommitted
	}
	return x
}

// decideRecords appends the outcome of a batch, and ends the transaction's open records in some partitions.
func (m *Machine) decideRecords(b *entry.Batch, o *entry.Outcome, partitions []uint64, result *Result) {
	m.appendOutcome(b, result)
	for _, id := range partitions {
		t := m.topics.byID.Edit(id)
		m.decideRanges(t, o.Transaction, o.IsCommit)
		t.Transactions.DecidedAt = m.Next
		m.topics.allowCatchUp(t, o.Transaction, b.Call.Time)
	}
	result.TouchedTopics = append(result.TouchedTopics, partitions...)
}

func (m *Machine) commitPending(e *enrolment, now int64, result *Result) {
	s := m.topics
	t := s.byName(e.topic)
	if t.IsCopy() { // it was empty, and a mirror has bound it since
		return
	}
	s.transactions.supersede(record.Consumer{Topic: e.topic, Name: e.group}, e.index)
	m.setOffset(t, e.group, e.creator, &entry.GroupOffset{Offset: e.offset, Metadata: e.metadata}, result)
	s.groups.noteCommit(e.group, e.creator, now, result)
}

// judgeTransactional returns Accepted if a batch of a transaction may go to t, apart from its sequence.
func (m *Machine) judgeTransactional(t *Topic, k *record.KafkaBatch) PartOutcome {
	tx := m.topics.transactions
	x := tx.ids.ofProducer(k.ProducerID)
	name := record.Transaction{ProducerID: k.ProducerID, Opened: k.Opened}
	_, hasRecords := tx.ranges.firstOpen[name][t.ID]
	switch v := x.judgeProducer(entry.Producer{ID: k.ProducerID, Epoch: uint16(k.Epoch)}); {
	case v == UnknownProducer:
		return PartOutcome{Verdict: UnknownProducer}
	case v != Accepted:
		return PartOutcome{Verdict: Fenced, Want: uint32(x.Producer.Epoch)}
	case tx.enrolments.Get(enrolmentKey{producerID: k.ProducerID, topic: t.Name}) == nil:
		return PartOutcome{Verdict: NotInTransaction}
	case x.Transaction() != name:
		// The leader has looked before the transaction was open, or the batch has named another transactional id.
		return PartOutcome{Verdict: RefusedBefore}
	case !t.TakesTransactions():
		return PartOutcome{Verdict: RefusesTransactions}
	case hasRecords && !m.kafkaProducers.knows(t.ID, k):
		// The full table has evicted the producer. Any sequence would pass now, so the transaction could get a batch twice.
		return PartOutcome{Verdict: Gap}
	}
	return PartOutcome{}
}

// hasSpaceForRange reports whether a batch that judgeTransactional has accepted can get its range.
func (m *Machine) hasSpaceForRange(t *Topic, k *record.KafkaBatch) bool {
	tx := m.topics.transactions
	x := tx.ids.ofProducer(k.ProducerID)
	_, isContinued := t.continuedRange(x.Transaction())
	return isContinued || tx.ranges.quota.allows(x.Owner, 1)
}

// forgetTransactions drops all ids of a rebuilt cluster, which may lack acknowledged records of an open transaction. The leader
// then finds open records without an id, and aborts them.
func (m *Machine) forgetTransactions() {
	if m.Format() < entry.Format5 {
		return
	}
	s := m.topics
	s.transactions.ids = newTransactionalIDs()
	s.transactions.enrolments = newEnrolments()
	if s.Outcomes.Next > 0 { // some may be lost, so mirrors must not wait for them
		s.Outcomes.forget(m.Next)
	}
}
