package machine

import (
	"iter"
	"slices"
	"strings"

	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/entry"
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
}

// size returns how many bytes of the state are reserved for c. This is its maximum size, so that no mark is ever
// refused for lack of space.
func (c *Consumer) size() int { return c.MaxSize() + 4*8 }

func (c *Consumer) clone() *Consumer {
	d := *c
	d.Open = append([]entry.Open(nil), c.Open...)
	return &d
}

// Consumer returns a copy of a cursor or a queue, or nil if it does not exist.
func (m *Machine) Consumer(name record.Consumer) *Consumer {
	if m.topics != nil {
		if c := m.topics.consumer(name); c != nil {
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
		for _, c := range m.topics.consumers {
			if !yield(c.clone()) {
				return
			}
		}
	}
}

func (s *topics) searchConsumer(name record.Consumer) (int, bool) {
	return slices.BinarySearchFunc(s.consumers, name, (*Consumer).Compare)
}

func (s *topics) consumer(name record.Consumer) *Consumer {
	if i, ok := s.searchConsumer(name); ok {
		return s.consumers[i]
	}
	return nil
}

// consumersOf returns the range of s.consumers that belongs to a topic.
func (s *topics) consumersOf(topic string) (from, to int) {
	from, _ = s.searchConsumer(record.Consumer{Topic: topic})
	to, _ = s.searchConsumer(record.Consumer{Topic: topic + "\x00"})
	return from, to
}

// isDeadLetterTopic reports whether a queue sends its dead letters to the topic.
func (s *topics) isDeadLetterTopic(topic string) bool {
	source, isDead := strings.CutSuffix(topic, record.DeadSuffix)
	from, to := s.consumersOf(source)
	return isDead && slices.ContainsFunc(s.consumers[from:to], func(c *Consumer) bool { return c.Queue })
}

func (s *topics) insertConsumer(c *Consumer) {
	i, _ := s.searchConsumer(c.Consumer)
	s.consumers = slices.Insert(s.consumers, i, c)
	s.charge(c.Creator, c.size())
}

// removeConsumers deletes s.consumers[from:to].
func (s *topics) removeConsumers(from, to int, result *Result) {
	for _, c := range s.consumers[from:to] {
		s.charge(c.Creator, -c.size())
		result.touch(c)
	}
	s.consumers = slices.Delete(s.consumers, from, to)
}

// renewEpochs gives every consumer a new epoch, which invalidates all tokens. A rebuilt cluster needs that, because it
// may give the offsets in old tokens to other records.
func (m *Machine) renewEpochs(result *Result) {
	if m.topics == nil {
		return
	}
	for _, c := range m.topics.consumers {
		c.Epoch = mix(m.Hash, c.Epoch)
		result.touch(c)
	}
}

// changeConsumer returns the verdict on a change of a cursor or a queue, and carries it out.
func (m *Machine) changeConsumer(change *entry.ConsumerChange, result *Result) Verdict {
	s := m.topics
	t, c := s.byName[change.Topic], s.consumer(change.Consumer)
	switch {
	case t == nil || change.TopicID != 0 && change.TopicID != t.ID:
		return NotFound
	case change.Next > t.Next:
		return NotDelivered
	case c == nil && (change.Op == entry.Ensure || change.Op == entry.Rewind):
		return m.createConsumer(change, result)
	case c == nil:
		return NoConsumer
	}
	result.touch(c)
	switch change.Op {
	case entry.Rewind:
		c.Next, c.Term = change.Next, 0
		c.Epoch = m.Hash
	case entry.TakeOver:
		c.Epoch, c.Term = m.Hash, m.term
	case entry.Remove:
		i, _ := s.searchConsumer(c.Consumer)
		s.removeConsumers(i, i+1, result)
	default:
		return s.configure(c, change)
	}
	return Accepted
}

// createConsumer adds a consumer if the limits allow it, and for a queue the topic of its dead letters.
func (m *Machine) createConsumer(change *entry.ConsumerChange, result *Result) Verdict {
	s := m.topics
	c := &Consumer{Progress: change.Progress, Epoch: m.Hash, Creator: change.Creator}
	if v := s.checkSpace(c.size(), c.Creator); v != Accepted {
		return v
	}
	if dead := c.Topic + record.DeadSuffix; c.Queue && s.byName[dead] == nil {
		if v := m.admit(1, c.size()+stateSize(dead), c.Creator, change.Time); v != Accepted {
			return v
		}
		s.create(dead, c.Creator, change.Time)
	}
	if c.Queue {
		c.Term = m.term
	}
	s.insertConsumer(c)
	result.touch(c)
	return Accepted
}

// configure changes the settings of c. It refuses to lower MaxOpen, since every receipt has to stay within the window
// of MaxOpen open records. If a principal raises MaxOpen, the whole queue counts against that principal's share of the
// state from then on.
func (s *topics) configure(c *Consumer, change *entry.ConsumerChange) Verdict {
	next := *c
	next.QueueConfig = c.With(change.QueueConfig, change.Fields)
	switch {
	case next.MaxOpen < c.MaxOpen:
		return Shrinks
	case next.MaxOpen > c.MaxOpen:
		next.Creator = change.Creator
		s.charge(c.Creator, -c.size())
		if v := s.checkSpace(next.size(), next.Creator); v != Accepted {
			s.charge(c.Creator, c.size())
			return v
		}
		s.charge(next.Creator, next.size())
	}
	if next.Lease < c.Lease {
		next.LeasedUntil = max(c.LeasedUntil, change.Time+int64(c.Lease))
	}
	*c = next
	return Accepted
}
