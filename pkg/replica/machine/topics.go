package machine

import (
	"cmp"
	"iter"
	"slices"
	"time"

	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/entry"
)

// These constants decide verdicts, so they are part of the format: nodes that differ in them diverge.
const (
	// MaxTopicBytes is how much of a checkpoint all topics, cursors and queues together may take.
	MaxTopicBytes = 1_800_000
	// maxShare is how much the topics, cursors and queues of one creator may take.
	maxShare = MaxTopicBytes / 10
	// A write cannot recreate a topic within recreateDelay of its deletion. This applies to the last maxDeleted
	// deleted names.
	recreateDelay = time.Hour
	maxDeleted    = 512
)

// Topic is the state of one topic.
type Topic struct {
	ID            uint64 // never reused
	Name          string
	Next          record.Offset   // the offset of its next record
	PositionAfter record.Position // the position after its newest record; 0: it had none since it was created or started
	Floor         record.Position // the topic's records below this position count as deleted
	Bytes         uint64          // the total size of all records that it ever got
	LastWrite     int64           // timestamp of its newest batch; 0: none since topics were enabled
	Config        record.TopicConfig
	Creator       uint64 // as in entry.Batch
	Origin        Origin
}

// HasRecords reports whether the topic keeps any record.
func (t *Topic) HasRecords() bool { return t.PositionAfter > t.Floor }

// Summary describes all topics together. It is zero until topics are enabled.
type Summary struct {
	Limits entry.Limits
	// Split is the position at which topics were enabled. The records below it belong to the default
	// topic, and their offsets are their positions. Their entries take SplitBytes.
	Split      record.Position
	SplitBytes uint64
	NextID     uint64
	Changes    uint64 // how often a topic or a consumer was created, configured, rewound or deleted; enabling topics counts once
	StateBytes int    // what topics, cursors and queues may take in a checkpoint
}

// deletion remembers a deleted name.
type deletion struct {
	name string
	time int64
}

// topics is the table of topics.
type topics struct {
	Summary
	byID    []*Topic // sorted by id, so the default topic is the first
	byName  map[string]*Topic
	shares  map[uint64]int // StateBytes by creator
	deleted []deletion     // oldest first
	minute  int64          // since 1970, by the timestamps in entries
	created uint64         // how many topics clients created in that minute

	consumers []*Consumer // the consumers of all topics, sorted
	links     []Link      // immutable
}

func newTopics() *topics {
	return &topics{byName: make(map[string]*Topic), shares: make(map[uint64]int)}
}

// HasTopics reports whether topics are enabled. They cannot be disabled again.
func (m *Machine) HasTopics() bool { return m.topics != nil }

// Summary describes the topics.
func (m *Machine) Summary() Summary {
	if m.topics == nil {
		return Summary{}
	}
	return m.topics.Summary
}

// wholeLog returns the default topic of a machine without topics.
func (m *Machine) wholeLog() Topic {
	return Topic{ID: record.DefaultTopicID, Name: record.DefaultTopic, Next: record.Offset(m.Next), PositionAfter: m.Next, Floor: m.Lowest, Bytes: m.Bytes}
}

// Topics returns all topics, sorted by id. The default topic is always among them.
func (m *Machine) Topics() iter.Seq[Topic] {
	return func(yield func(Topic) bool) {
		if m.topics == nil {
			yield(m.wholeLog())
			return
		}
		for _, t := range m.topics.byID {
			if !yield(*t) {
				return
			}
		}
	}
}

// Topic returns the topic with that name, if it exists.
func (m *Machine) Topic(name string) (Topic, bool) {
	switch {
	case m.topics == nil && name == record.DefaultTopic:
		return m.wholeLog(), true
	case m.topics == nil || m.topics.byName[name] == nil:
		return Topic{}, false
	}
	return *m.topics.byName[name], true
}

// TopicByID returns the topic with that id, if topics are enabled and it exists.
func (m *Machine) TopicByID(id uint64) (Topic, bool) {
	if m.topics != nil {
		if i, ok := m.topics.search(id); ok {
			return *m.topics.byID[i], true
		}
	}
	return Topic{}, false
}

func (s *topics) search(id uint64) (int, bool) {
	return slices.BinarySearchFunc(s.byID, id, func(t *Topic, id uint64) int { return cmp.Compare(t.ID, id) })
}

// setLimits puts limits in force, and enables topics.
func (m *Machine) setLimits(limits entry.Limits) {
	if m.topics == nil {
		m.topics = newTopics()
		m.topics.Summary = Summary{Split: m.Next, SplitBytes: m.Bytes, NextID: record.DefaultTopicID + 1, Changes: 1}
		m.topics.insert(new(m.wholeLog()))
	}
	m.topics.Limits = limits
}

// insert adds a topic whose id is higher than all others.
func (s *topics) insert(t *Topic) {
	s.byID = append(s.byID, t)
	s.byName[t.Name] = t
	s.charge(t.Creator, stateSize(t.Name))
}

// charge adds size, which may be negative, to the bytes of state in total and to the creator's share.
func (s *topics) charge(creator uint64, size int) {
	s.StateBytes += size
	if s.shares[creator] += size; s.shares[creator] == 0 {
		delete(s.shares, creator)
	}
}

// FullestShare returns the highest fraction of maxShare that any creator uses, from 0 to 1. Administrators do not
// count.
func (m *Machine) FullestShare() float64 {
	largest := 0
	if m.topics != nil {
		for creator, size := range m.topics.shares {
			if creator != 0 {
				largest = max(largest, size)
			}
		}
	}
	return float64(largest) / maxShare
}

// checkSpace returns Accepted if a creator may add the given number of bytes to the state, else StateFull or ShareFull.
func (s *topics) checkSpace(size int, creator uint64) Verdict {
	switch {
	case s.StateBytes+size > MaxTopicBytes:
		return StateFull
	case creator != 0 && s.shares[creator]+size > maxShare:
		return ShareFull
	}
	return Accepted
}

// admit returns Accepted if the limits allow creating n topics that together take the given bytes of state. Otherwise
// the verdict names the exceeded limit.
func (m *Machine) admit(n, size int, creator uint64, now int64) Verdict {
	s := m.topics
	switch v := s.checkSpace(size, creator); {
	case uint64(len(s.byID)-1+n) > uint64(s.Limits.Max):
		return TooMany
	case v != Accepted || creator == 0:
		return v
	case s.createdInMinute(now)+uint64(n) > uint64(s.Limits.PerMinute):
		return TooFast
	}
	return Accepted
}

// createdInMinute returns how many topics clients have created in the minute that contains the given timestamp. The
// minute before s.minute counts as s.minute, since timestamps are not quite in order.
func (s *topics) createdInMinute(now int64) uint64 {
	if minute := now / int64(time.Minute); minute == s.minute || minute == s.minute-1 {
		return s.created
	}
	return 0
}

// isDeleted reports whether the name was deleted recently.
func (s *topics) isDeleted(name string, now int64) bool {
	return slices.ContainsFunc(s.deleted, func(d deletion) bool { return d.name == name && now-d.time < int64(recreateDelay) })
}

// create adds an empty topic that admit has accepted.
func (s *topics) create(name string, creator uint64, now int64) *Topic {
	t := &Topic{ID: s.NextID, Name: name, Creator: creator}
	s.NextID++
	s.Changes++
	s.insert(t)
	s.deleted = slices.DeleteFunc(s.deleted, func(d deletion) bool { return d.name == name })
	if creator != 0 {
		if s.created = s.createdInMinute(now) + 1; s.created == 1 {
			s.minute = now / int64(time.Minute)
		}
	}
	return t
}

// remove deletes a topic and remembers its name.
func (s *topics) remove(t *Topic, now int64) {
	i, _ := s.search(t.ID)
	s.byID = slices.Delete(s.byID, i, i+1)
	delete(s.byName, t.Name)
	s.charge(t.Creator, -stateSize(t.Name))
	s.charge(0, -t.Origin.size())
	if s.deleted = append(s.deleted, deletion{t.Name, now}); len(s.deleted) > maxDeleted {
		s.deleted = s.deleted[1:]
	}
	s.Changes++
}

// changeTopic returns the verdict on a change of a topic, and carries it out.
func (m *Machine) changeTopic(c *entry.TopicChange, result *Result) Verdict {
	s := m.topics
	t := s.byName[c.Name]
	switch {
	case c.Op == entry.Start:
		return m.startTopic(c)
	case c.Op == entry.Create && t != nil:
		return Exists
	case c.Op == entry.Create && s.Limits.NoCreate && c.Creator != 0:
		return NotCreated
	case c.Op == entry.Create:
		if v := m.admit(1, stateSize(c.Name), c.Creator, c.Time); v != Accepted {
			return v
		}
		s.NextID = max(s.NextID, c.ID)
		t = s.create(c.Name, c.Creator, c.Time)
		t.Config, t.Next = c.Config, c.First
	case t == nil || c.ID != 0 && c.ID != t.ID:
		return NotFound
	case c.Op == entry.Update:
		t.Config = t.Config.With(c.Config, c.Fields)
		s.Changes++
	case s.isDeadLetterTopic(t.Name) && !t.IsCopy(): // a copy may be deleted, because the mirror recreates it
		return InUse
	default:
		from, to := s.consumersOf(t.Name)
		s.removeConsumers(from, to, result)
		s.remove(t, c.Time)
		m.raiseFloors()
	}
	return Accepted
}

// raiseFloors raises the floors of the topics with those ages, never beyond the end of the log. Then it
// raises Lowest to the lowest floor of a topic that has records.
func (m *Machine) raiseFloors(floors ...entry.Floor) {
	byAge := make(map[time.Duration]record.Position, len(floors))
	for _, f := range floors {
		byAge[f.Age] = min(f.Position, m.Next)
	}
	if m.topics == nil {
		m.Lowest = max(m.Lowest, byAge[0])
		return
	}
	m.Lowest = m.Next
	for _, t := range m.topics.byID {
		if t.Floor = max(t.Floor, byAge[t.Config.RetainAge]); t.HasRecords() {
			m.Lowest = min(m.Lowest, t.Floor)
		}
	}
}
