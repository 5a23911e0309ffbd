package machine

import (
	"maps"
	"slices"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
)

// changeWhole changes a cursor or a queue in all partitions of an existing topic. It judges them all before it changes any.
func (m *Machine) changeWhole(change *entry.ConsumerChange, result *Result) Verdict {
	s := m.topics
	rows := s.rowsOf(change.Topic)
	var existing, missing []*entry.ConsumerChange
	rewindsQueue := change.Queue && change.Op == entry.Rewind
	for _, t := range rows {
		part := change.InRow(t.Name)
		c := s.consumers.Get(part.Consumer)
		switch {
		case part.Next > t.Next:
			return NotDelivered
		case c == nil && rewindsQueue:
			// The next worker would otherwise create this queue at the lowest offset, and run the jobs that the rewind skips.
			part.Op = entry.Ensure
			missing = append(missing, part)
		case c == nil && !mayCreate(part):
		case c == nil:
			missing = append(missing, part)
		case s.disturbsGroup(part, c):
			return GroupNotEmpty
		default:
			part.QueueConfig = c.With(part.QueueConfig, part.Fields)
			existing = append(existing, part)
		}
	}
	mustExist := change.MustExist || rewindsQueue
	if existing == nil && (missing == nil || mustExist) {
		return NoConsumer
	}
	isUsed := func(c *entry.ConsumerChange) bool { return s.isUsedByGroup(s.consumers.Get(c.Consumer)) }
	if missing != nil && slices.ContainsFunc(existing, isUsed) {
		// The group's members would take the new cursors for their own commits.
		return GroupNotEmpty
	}
	if existing != nil {
		for _, part := range missing {
			part.QueueConfig = existing[0].QueueConfig
		}
	}
	all := slices.Concat(existing, missing)
	needsOne := func(c *entry.ConsumerChange) bool { return s.needsOnePartition(c.QueueConfig) }
	configures := change.Op == entry.Ensure || change.Op == entry.Configure || missing != nil
	if len(rows) > 1 && configures && slices.ContainsFunc(all, needsOne) {
		return OnePartitionOnly
	}
	if v := m.admitConsumers(missing, nil, change.Creator); v != Accepted {
		return v
	}
	for _, part := range all {
		m.changeConsumer(part, result)
	}
	return Accepted
}

// admitConsumers returns Accepted if createConsumer will accept each of the changes, after a creator has added the given rows.
func (m *Machine) admitConsumers(changes []*entry.ConsumerChange, rows []string, creator uint64) Verdict {
	s := m.topics
	var total usage
	shares := make(map[uint64]usage)
	add := func(creator uint64, u usage) {
		total = total.plus(u)
		shares[creator] = shares[creator].plus(u)
	}
	for _, name := range rows {
		add(creator, topicUsage(name))
	}
	isCounted := make(map[string]bool) // the queues of a row share its dead letters
	for _, c := range changes {
		switch {
		case c.Consumer.Check() != nil: // the name of its dead letters is too long
			return Refused
		case s.compactsJobs(c.Consumer):
			return CompactsJobs
		}
		add(c.Creator, (&Consumer{Progress: c.Progress}).usage())
		if !c.Queue {
			continue
		}
		for _, name := range s.missingLetterRows(c.Topic + record.DeadSuffix) {
			if !isCounted[name] {
				isCounted[name] = true
				add(c.Creator, topicUsage(name))
			}
		}
	}
	if v := s.checkQuotas(total, 0); v != Accepted {
		return v
	}
	for _, creator := range slices.Sorted(maps.Keys(shares)) { // all nodes must give the same verdict
		if v := s.checkQuotas(shares[creator], creator); v != Accepted {
			return v
		}
	}
	for _, c := range changes {
		if letters := record.BaseTopic(c.Topic) + record.DeadSuffix; isCounted[letters] {
			return m.admit(topicUsage(letters), c.Creator, c.Time) // it counts against the creations in a minute
		}
	}
	return Accepted
}

// planCopies returns the consumers that a topic's new partitions get when it grows to count. A queue adds rows of dead letters,
// which get the consumers of their topic in turn.
func (s *topics) planCopies(first *Topic, count int, now int64) (copies []*entry.ConsumerChange, _ Verdict) {
	var added usage
	base := first.Name
	for hasNewRows := true; hasNewRows; base += record.DeadSuffix {
		hasNewRows = false
		for _, c := range s.wholeConsumers(base) {
			hasNewRows = hasNewRows || c.Queue
			for partition := first.Config.PartitionCount(); partition < count; partition++ {
				name := c.Consumer
				name.Topic = record.RowName(base, partition)
				switch {
				case c.GrowthObstacle(s.Format) != "", name.Check() != nil:
					return nil, CannotGrow
				case s.consumers.Get(name) == nil:
					progress := entry.Progress{Consumer: name, QueueConfig: c.QueueConfig}
					copies = append(copies, &entry.ConsumerChange{Op: entry.Ensure, Progress: progress, Creator: c.Creator, Time: now})
					added = added.plus(c.usage())
				}
			}
			// Stop early, or many consumers times many partitions would fill the memory before the refusal.
			if v := s.checkSpace(added, 0); v != Accepted {
				return nil, v
			}
		}
	}
	return copies, Accepted
}

// wholeConsumers returns those consumers of partition 0 that all other partitions have too. It leaves out the cursors of Kafka's
// groups, whose clients decide where a new partition begins.
func (s *topics) wholeConsumers(base string) (whole []*Consumer) {
	rows := s.rowsOf(base)
	for c := range s.consumersOf(base) {
		lacksIt := func(t *Topic) bool {
			other := s.consumers.Get(record.Consumer{Topic: t.Name, Name: c.Name, Queue: c.Queue})
			return other == nil || !other.Committed.IsZero()
		}
		if !slices.ContainsFunc(rows, lacksIt) {
			whole = append(whole, c)
		}
	}
	return whole
}
