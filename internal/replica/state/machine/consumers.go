package machine

import (
	"iter"
	"slices"
	"strings"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/wire/record"
)

// Consumer is the state of a cursor or a queue.
type Consumer struct {
	entry.Progress
	// Epoch ties tokens to the consumer. It comes from the hash of the log, so neither a later consumer of the
	// same name nor one in a restored or rebuilt cluster has it.
	Epoch   uint64
	Creator uint64 // as in entry.Batch
	// Term is the term in which a queue was created or a cursor was taken over. It is 0 for a cursor without
	// an owner. Leaders of later terms must allow for leases and owners that they do not know.
	Term uint64
	// LeasedUntil is the end, in unix ns, of the leases that were granted before Lease was lowered.
	LeasedUntil int64

	// Jobs is set for a queue in format 3. Copies of a Consumer share it, so it may be newer than their other fields.
	Jobs    *jobs.Table
	JobRows int
	// WindowEnd is the offset below which jobs may have had leases before the switch to format 3.
	WindowEnd record.Offset
	// BacklogEnd is the offset below which scheduled jobs may lack their rows.
	BacklogEnd record.Offset
	// OldHolesEnd is the offset below which a hole may be older than the queue or its rewind. It is 0 before format 6.
	OldHolesEnd record.Offset
	Run         entry.Run
	// MayRepeat is set while the copy of a queue may lack the done of a copied output. It stays after a promotion.
	MayRepeat bool
	// IsUndone is set for a cursor whose reader may keep keys with values that a restore has undone, until a rewind. It needs format 6.
	IsUndone bool

	// From format 6 on, these tell whether a queue yields its jobs before its topic refuses produces.
	IsOfReader bool          // everyone who has created or configured it may only read the topic
	LeasedAt   record.Millis // its last lease, or its creation; 0: unknown
	Unreported uint64        // the jobs that it has yielded since a receive last failed for that
}

// Frozen returns a copy whose Jobs no longer change. They fit the other fields if the machine has applied nothing since
// it returned c.
func (c *Consumer) Frozen() *Consumer {
	if c.Jobs == nil {
		return c
	}
	d := *c
	d.Jobs = c.Jobs.Clone()
	return &d
}

func (c *Consumer) clone() *Consumer {
	d := *c
	// Format 2 changes Open in place, while readers keep the copy.
	d.Open = append([]entry.Open(nil), c.Open...)
	return &d
}

// Consumer returns a copy of a cursor or a queue, or nil if it does not exist.
func (m *Machine) Consumer(name record.Consumer) *Consumer {
	if m.topics != nil {
		if c := m.topics.consumers.Get(name); c != nil {
			return c.clone()
		}
	}
	return nil
}

// Consumers returns copies of all cursors and queues, sorted.
func (m *Machine) Consumers() iter.Seq[*Consumer] {
	return func(yield func(*Consumer) bool) {
		if m.topics == nil {
			return
		}
		for c := range m.topics.consumers.All {
			if !yield(c.clone()) {
				return
			}
		}
	}
}

// consumersOf yields the consumers of a topic, for reading.
func (s *topics) consumersOf(topic string) iter.Seq[*Consumer] {
	return s.consumers.Range(record.Consumer{Topic: topic}, record.Consumer{Topic: topic + "\x00"})
}

// isDeadLetterTopic reports whether a queue sends its dead letters to the topic.
func (s *topics) isDeadLetterTopic(topic string) bool {
	source, isDead := strings.CutSuffix(topic, record.DeadSuffix)
	return isDead && len(s.queues.of(source)) > 0
}

func (s *topics) insertConsumer(c *Consumer) *Consumer {
	s.indexConsumer(c)
	return s.consumers.Insert(*c)
}

func (s *topics) indexConsumer(c *Consumer) {
	s.charge(c.Creator, c.usage())
	s.chargeMetadata(c, len(c.Committed.Metadata))
	if c.Queue {
		s.queues.add(c.Consumer)
		s.owners.Replace(nil, c)
		s.JobRows += c.JobRows
	}
}

func (s *topics) removeConsumers(all []*Consumer, result *Result) {
	for _, c := range slices.Backward(all) {
		if c.Queue {
			s.queues.remove(c.Consumer)
			s.touchQueues(c.Topic)
			s.owners.Replace(c, nil)
			s.JobRows -= c.JobRows
		}
		s.consumers.Delete(c.Consumer)
		s.charge(c.Creator, c.usage().negated())
		s.chargeMetadata(c, -len(c.Committed.Metadata))
		result.touch(c)
	}
}

// renewEpochs gives every consumer a new epoch, which invalidates all tokens. A rebuilt cluster needs that, because it
// may give the offsets in old tokens to other records.
func (m *Machine) renewEpochs(result *Result) {
	if m.topics == nil {
		return
	}
	// Edit may change the tree, which must not happen during an iteration.
	for _, c := range slices.Collect(m.topics.consumers.All) {
		c = m.topics.consumers.Edit(c.Consumer)
		c.Epoch = mix(m.Hash, c.Epoch)
		if c.Jobs != nil {
			m.releaseLeases(c)
		}
		result.touch(c)
	}
}

// releaseLeases frees the jobs whose receipts have become invalid. They would otherwise wait for up to record.MaxLease.
func (m *Machine) releaseLeases(c *Consumer) {
	rules := m.rules(c, m.topics.byName(c.Topic))
	for _, j := range slices.Collect(c.Jobs.Rows(jobs.Leased, 0)) {
		m.applyToJobs(c, &record.Mark{Offset: j.Offset, Action: record.Release, Attempt: j.Attempt(), Term: j.Lease}, &rules)
	}
}

// changeConsumer returns the verdict on a change of a cursor or a queue, and carries it out.
func (m *Machine) changeConsumer(change *entry.ConsumerChange, result *Result) Verdict {
	s := m.topics
	t := s.byName(change.Topic)
	c := s.consumers.Get(change.Consumer)
	switch {
	case t == nil || change.TopicID != 0 && change.TopicID != t.ID:
		return NotFound
	case change.Op == entry.NoteDeleted:
		s.noteDeletion(change.Consumer, result)
		return Accepted
	case change.IsWhole:
		return m.changeWhole(change, result)
	case s.splitsWholeSettings(change):
		return OnePartitionOnly
	case change.Next > t.Next:
		// The consumer would skip records that are yet to be appended.
		return NotDelivered
	case c == nil && mayCreate(change):
		return m.createConsumer(change, result)
	case c == nil:
		return NoConsumer
	case s.disturbsGroup(change, c):
		return GroupNotEmpty
	}
	c = s.consumers.Edit(c.Consumer)
	result.touch(c)
	if change.Op == entry.Rewind || change.Op == entry.TakeOver || change.Op == entry.Remove {
		s.transactions.supersede(c.Consumer, m.Applied)
	}
	switch change.Op {
	case entry.Rewind:
		c.Next = change.Next
		if c.Queue {
			// Only the lower half of the epoch changes. Old receipts become stale, but the workers go on; see
			// record.IsSameConsumer.
			c.Epoch ^= max(m.Hash>>32, 1)
			c.WindowEnd = 0
			c.Run = entry.Run{ID: c.Epoch, First: c.Next}
			s.startJobs(c)
		} else {
			// In the old epoch, a commit in flight would undo the rewind (D4).
			c.Epoch = m.Hash
			c.Term = 0
			c.Clean = change.Clean
			c.IsUndone = false
			s.setCommitted(c, c.Committed.Moved())
		}
	case entry.Restore:
		s.restoreJobs(c, change)
	case entry.TakeOver:
		// The new epoch fences the former owner, whose commits and outputs would otherwise still count.
		c.Epoch, c.Term = m.Hash, m.term
		s.setCommitted(c, c.Committed.Moved()) // otherwise the cursor could expire under its owner
	case entry.Remove:
		s.removeConsumers([]*Consumer{c}, result)
		s.noteDeletion(change.Consumer, result)
	default:
		return s.configure(c, change)
	}
	return Accepted
}

func mayCreate(change *entry.ConsumerChange) bool {
	return change.Op == entry.Ensure || change.Op == entry.Rewind && !change.Queue
}

// disturbsGroup reports whether a change would move or delete a cursor under the members of a Kafka group.
func (s *topics) disturbsGroup(change *entry.ConsumerChange, c *Consumer) bool {
	return change.Op != entry.Ensure && change.Op != entry.Configure && s.isUsedByGroup(c)
}

// compactsJobs reports whether compaction would delete a queue's unfinished jobs, or its dead letters.
func (s *topics) compactsJobs(c record.Consumer) bool {
	return c.Queue && (s.keepsOnlyNewest(c.Topic) || s.keepsOnlyNewest(record.BaseTopic(c.Topic)+record.DeadSuffix))
}

// createConsumer adds a consumer if the limits allow it, and for a queue the topic of its dead letters.
func (m *Machine) createConsumer(change *entry.ConsumerChange, result *Result) Verdict {
	s := m.topics
	c := &Consumer{Progress: change.Progress, Epoch: m.Hash, Creator: change.Creator}
	if _, partition, _ := record.SplitPartition(c.Topic); c.Queue && partition > 0 {
		// One entry creates the queues of all partitions, and released workers tell jobs apart by offset and epoch alone.
		c.Epoch = mix(m.Hash, uint64(partition))
	}
	if !c.Queue && change.Op == entry.Ensure && s.Format >= entry.Format6 {
		// A topic token depends on the set of the partitions' epochs, and must outlast a growth.
		if first := s.consumers.Get(record.Consumer{Topic: record.BaseTopic(c.Topic), Name: c.Name}); first != nil {
			c.Epoch = first.Epoch
		}
	}
	if s.compactsJobs(c.Consumer) {
		return CompactsJobs
	}
	if s.refusesQueue(c.Topic, c.QueueConfig) {
		return OnePartitionOnly
	}
	if v := s.checkSpace(c.usage(), c.Creator); v != Accepted {
		return v
	}
	if c.Queue {
		// The topic is created now. At the first dead letter a limit could refuse it, and the job could never end.
		if v := m.ensureLetterRow(c.Topic+record.DeadSuffix, c.usage(), c.Creator, change.Time); v != Accepted {
			return v
		}
		c.Term = m.term
	}
	if c.LastTick == 0 { // a restored queue continues its schedule
		c.restartTicks(change.Time)
	}
	s.noteCreator(c, change)
	c = s.insertConsumer(c)
	if change.Op == entry.Rewind && s.Format >= entry.Format6 {
		s.transactions.supersede(c.Consumer, m.Applied)
	}
	if c.Queue && s.Format >= entry.FormatTables {
		c.Run = entry.Run{ID: c.Epoch, First: c.Progress.FirstOpen()}
		s.startJobs(c)
	}
	result.touch(c)
	return Accepted
}

// configure changes the settings of c.
func (s *topics) configure(c *Consumer, change *entry.ConsumerChange) Verdict {
	next := *c
	next.QueueConfig = c.With(change.QueueConfig, change.Fields)
	if s.refusesQueue(c.Topic, next.QueueConfig) {
		return OnePartitionOnly
	}
	if s.Format >= entry.FormatTables {
		s.charge(c.Creator, next.usage().plus(c.usage().negated()))
	} else if v := s.resizeWindow(c, &next, change.Creator); v != Accepted {
		return v
	}
	if next.Lease < c.Lease {
		// Leases from format 2 have no rows, so nothing else tells a later leader that they last longer.
		next.LeasedUntil = max(c.LeasedUntil, change.Time+int64(c.Lease))
	}
	if next.Cron != c.Cron || next.CronZone != c.CronZone {
		next.restartTicks(change.Time)
	}
	next.IsOfReader = c.IsOfReader && change.IsByReader
	if !next.SkipOverlap {
		next.TickEnd = 0
	}
	if c.Queue {
		s.owners.Replace(c, &next) // in format 2, a larger window changes the creator
	}
	*c = next
	return Accepted
}
