package machine

import (
	"slices"
	"strings"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/commitlog"
)

// Editor changes a machine without judging the changes, for the salvage of a log with lost entries. It keeps the tables and their
// indexes consistent. No running node uses it: an edited machine can only be the first state of a new cluster.
//
// Except for Begin, Apply and ForgetProducers, the methods need a machine with topics.
type Editor struct{ m *Machine }

// NewEditor returns an editor of m.
func NewEditor(m *Machine) Editor { return Editor{m} }

// Begin starts the entry at index.
func (e Editor) Begin(index, term uint64) {
	m := e.m
	m.Applied = index
	m.term = max(m.term, term)
	m.Hash = mix(m.Hash, index)
	m.rowsChanged = 0
	m.written = entryKeys{}
}

// Apply carries out a control entry as a node would. The machine's format must have it.
func (e Editor) Apply(c entry.Control) error {
	_, err := e.m.carryOut(&c, new(Result))
	return err
}

// ForgetProducers drops the sequences of logd's own producers.
func (e Editor) ForgetProducers() { e.m.producers = newProducers(maxProducers) }

// ForgetKafkaProducers drops the sequences and the transactional ids of Kafka's producers.
func (e Editor) ForgetKafkaProducers() {
	e.m.kafkaProducers = newKafkaProducers()
	e.m.forgetTransactions()
}

// Manifest returns the manifest for changes.
func (e Editor) Manifest() *manifest.Manifest { return &e.m.topics.packs }

// Topic returns an existing topic for changes. Its name, id, offsets and configuration change only by the other methods.
func (e Editor) Topic(id uint64) *Topic { return e.m.topics.byID.Edit(id) }

// Configure replaces the settings of an existing topic.
func (e Editor) Configure(id uint64, c record.TopicConfig) { e.m.setConfig(e.Topic(id), c) }

// SetNextID sets the id of the next new topic.
func (e Editor) SetNextID(id uint64) { e.m.topics.NextID = id }

// Insert adds a topic whose name and id are free.
func (e Editor) Insert(t Topic) {
	s := e.m.topics
	s.index(s.byID.Insert(t))
	s.Changes++
}

// Renumber gives a topic without records a free id.
func (e Editor) Renumber(t Topic, id uint64) {
	e.m.topics.remove(&t)
	t.ID = id
	e.Insert(t)
}

// Delete removes one partition, with its consumers and records.
func (e Editor) Delete(t Topic) {
	s := e.m.topics
	s.removeConsumers(slices.Collect(s.consumersOf(t.Name)), new(Result))
	e.m.abortAllIn(t.ID)
	s.remove(&t)
	if s.Format >= entry.FormatTables {
		s.packs.RequestPurge(e.m.Applied, e.m.Next)
	}
}

// Create adds the named partition, and those that must exist before it. It checks no limit.
func (e Editor) Create(name string) {
	s := e.m.topics
	if strings.HasSuffix(name, record.DeadSuffix) {
		e.m.createRows(s.missingLetterRows(name), 0, 0)
		return
	}
	base, partition, _ := record.SplitPartition(name)
	e.m.createRows(s.missingRows(base, partition+1), 0, 0)
	s.raiseCount(base, partition+1)
}

// ForgetCutChecks makes all cuts of a topic count as unchecked.
func (e Editor) ForgetCutChecks(id uint64) {
	p := &e.Topic(id).Keys.Partition
	p.cutEnd = max(p.cutEnd, p.checkedEnd)
}

// StartAt makes a topic continue at an offset, unless it has reached that. The lost entry was a start, which drops the topic's
// records, or from format 6 on a jump, which keeps them. In doubt, they stay.
func (e Editor) StartAt(id uint64, offset record.Offset) {
	if t := e.Topic(id); e.m.Format() >= entry.Format6 && (t.HasRecords() || t.HasPins()) {
		e.m.skipTo(t, offset, new(Result))
	} else {
		e.m.startAt(t, offset)
	}
}

// Append appends p to the topic that the offset index names for it. p may lack its records. name is its transaction, or zero.
func (e Editor) Append(a commitlog.Applied, p *record.Part, name record.Transaction) {
	m := e.m
	t := e.Topic(a.Link.Topic)
	if name != (record.Transaction{}) && len(p.Records) > 0 {
		m.openRecords(t, name, p, 0)
	}
	m.noteKeys(t, p)
	m.topics.link(t, new(a), p.Records)
	t.Bytes = a.Link.Bytes + uint64(a.Size())
	if record.IsLarge(int(a.Len)) { // p lacks a record that is corrupt in the log, but a pack may still have it
		t.LargestPart = max(t.LargestPart, a.Len)
	}
	m.Next += record.Position(a.Count)
}

// FinishPiece follows the Append of p to t, where p is a piece of part i of b. The part's group begins at from. It notes the
// request id and the due time, and carries out the done of a copied batch.
func (e Editor) FinishPiece(t *Topic, b *entry.Batch, from, i int, p *record.Part) {
	m := e.m
	first := t.Next - record.Offset(p.Count)
	if b.Parts[from].Key != (record.Key{}) && !b.Parts[i].IsSpread() {
		id := requestIDIn(t, b.Parts[from:], i-from)
		if _, isKnown := m.FindKey(id, 0); !isKnown { // a lost tick may have let it expire
			m.rememberID(id, first, b, i)
		}
	}
	if p.Due != 0 {
		m.schedule(p, first, new(Result))
	}
	if l, link := m.topics.linkTo(b.Producer); b.Copied && l.State == entry.Follow {
		m.copyDone(link, b, new(Result))
	}
}

// FinishSpread follows the last piece of the spread part i. Its pieces began at that position, and have those offsets.
func (e Editor) FinishSpread(b *entry.Batch, from, i int, at record.Position, offsets []record.Offset) {
	e.m.rememberSpread(b, from, i, at, offsets)
}

// AppendOutcome passes the outcome of a transaction.
func (e Editor) AppendOutcome(a *commitlog.Applied) { e.m.passOutcome(int(a.Len), a.Timestamp) }

// PartitionsOf returns the ids of the partitions in which a transaction has open records.
func (e Editor) PartitionsOf(name record.Transaction) []uint64 {
	return e.m.topics.transactions.ranges.partitionsOf(name)
}

// EndTransaction commits or aborts the open records of a transaction.
func (e Editor) EndTransaction(name record.Transaction, isCommit bool) {
	for _, id := range e.PartitionsOf(name) {
		e.m.decideRanges(e.Topic(id), name, isCommit)
	}
}

// AbortOpen aborts all open records of a partition.
func (e Editor) AbortOpen(id uint64) { e.m.abortAllIn(id) }

// Abort hides records of a partition that are not open.
func (e Editor) Abort(id uint64, r manifest.Range) {
	e.m.topics.addAborted(manifest.AbortedRange{Range: r, Topic: id, Index: e.m.Applied})
}

// Consumer returns a consumer for changes of its epoch and its next offset, or nil.
func (e Editor) Consumer(name record.Consumer) *Consumer {
	if e.m.topics.consumers.Get(name) == nil {
		return nil
	}
	return e.m.topics.consumers.Edit(name)
}

// CreateConsumer reports whether the limits have allowed a new consumer.
func (e Editor) CreateConsumer(p entry.Progress) bool {
	return e.m.createConsumer(&entry.ConsumerChange{Op: entry.Ensure, Progress: p}, new(Result)) == Accepted
}

// Mark carries out a mark of an existing consumer. letter is the offset of the record that came with it. The jobs of a queue may
// end in any order.
func (e Editor) Mark(mark record.Mark, letter record.Offset) {
	m := e.m
	c := e.Consumer(mark.Consumer)
	if c.Jobs == nil {
		m.applyMarks(nil, []record.Mark{mark}, letter, new(Result))
	} else if t := m.topics.byName(mark.Topic); !m.topics.usesErased(t, &mark) {
		rules := m.rules(c, t)
		rules.Letter = letter
		rules.AnyOrder = true
		m.applyToJobs(c, &mark, &rules)
	}
}

// DropRedriven finishes the dead job whose letter was appended together with a cursor's mark, if there is one.
func (e Editor) DropRedriven(mark record.Mark) { e.m.topics.dropRedriven(&mark, new(Result)) }

// NoteMoved notes that an existing cursor was last moved through logd's own API, and not by its consumer group.
func (e Editor) NoteMoved(name record.Consumer) {
	c := e.Consumer(name)
	e.m.topics.setCommitted(c, c.Committed.Moved())
}

// JudgeCommit returns the function that gives the verdict on the author of a commit, for a partition.
func (e Editor) JudgeCommit(c *entry.GroupCommit) func(*Topic) Verdict { return e.m.commitJudge(c) }

// Commit carries out one offset of a commit for t, whoever its author is.
func (e Editor) Commit(t *Topic, c *entry.GroupCommit, o entry.GroupOffset) {
	e.m.commitOffset(t, c, &o, new(Result))
}

// SetOffset creates or moves the cursor of a consumer group in t. It checks no limit.
func (e Editor) SetOffset(t *Topic, group string, offset int64) {
	e.m.setOffset(t, group, 0, &entry.GroupOffset{Offset: offset}, new(Result))
}
