package machine

import (
	"time"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
)

// retiredEpoch stands for the tokens that a cursor no longer accepts. It lacks the half of the epoch that has the record check.
type retiredEpoch struct {
	cursor record.Consumer
	upper  uint64
}

func (s *Salvage) changeConsumer(c *entry.ConsumerChange) {
	c.TopicID = s.resolve(c.Topic, c.TopicID)
	if c.Op == entry.Ensure {
		s.needTopic(c.Topic)
	}
	if t := s.m.topics.byName(c.Topic); t != nil {
		// The newest records may be lost, and the machine refuses a consumer beyond its topic's end.
		c.Next = min(c.Next, t.Next)
	}
	rows := []string{c.Topic}
	if c.IsWhole {
		s.fitStarts(c)
		rows = s.m.RowNames(c.Topic)
	}
	former := make(map[record.Consumer]*Consumer)
	for _, row := range rows {
		part := c.InRow(row)
		s.allowRewind(part)
		former[part.Consumer] = s.m.Consumer(part.Consumer)
	}
	s.m.changeConsumer(c, new(Result))
	for name, before := range former {
		if after := s.m.Consumer(name); before == nil || after == nil || before.Epoch != after.Epoch {
			s.lacksEpoch[name] = true
		}
		if before != nil {
			s.retired[retiredEpoch{name, before.Epoch >> 32}] = true
		}
	}
}

// fitStarts adds the partitions that a whole change shows to exist, and keeps its offsets within them.
func (s *Salvage) fitStarts(c *entry.ConsumerChange) {
	if c.Op == entry.Ensure {
		s.needTopic(record.RowName(c.Topic, len(c.Starts)))
	}
	for i := range c.Starts {
		if t := s.m.topics.byName(record.RowName(c.Topic, i+1)); t != nil {
			c.Starts[i].Next = min(c.Starts[i].Next, t.Next)
		}
	}
}

// applyDone carries out the mark of an accepted group, whose first record has the given offset.
func (s *Salvage) applyDone(mark record.Mark, appended int64, first record.Offset) {
	if mark.Action == record.GiveUp || mark.Action == record.Bury {
		mark.Time = record.Millis(appended / int64(time.Millisecond))
	}
	s.applyMark(mark, true, first)
	if !mark.Queue {
		s.m.topics.dropRedriven(&mark, new(Result))
	}
}

// applyMark carries out a mark. isCurrent says that it has had its consumer's epoch.
func (s *Salvage) applyMark(mark record.Mark, isCurrent bool, letter record.Offset) {
	m := s.m
	t := m.topics.byName(mark.Topic)
	if t == nil || mark.Offset > t.Next {
		return
	}
	if !s.adoptEpoch(&mark, isCurrent) {
		return
	}
	c := m.topics.consumers.Edit(mark.Consumer)
	if c.Jobs == nil {
		m.applyMarks(nil, []record.Mark{mark}, letter, new(Result))
	} else if !m.topics.usesErased(t, &mark) {
		rules := m.rules(c, t)
		rules.Letter = letter
		rules.AnyOrder = true // the jobs of lost marks stay unfinished, and must not hold back the later ones
		m.applyToJobs(c, &mark, &rules)
	}
}

// adoptEpoch reports whether a mark counts. Epochs come from the hash of all entries, so after a lost one only marks show them.
// A mark that does not count makes a record be delivered again, while a stale one would skip it.
func (s *Salvage) adoptEpoch(mark *record.Mark, isCurrent bool) bool {
	consumers := s.m.topics.consumers
	c := consumers.Get(mark.Consumer)
	if c != nil && c.Epoch == mark.Epoch {
		return true
	}
	if !mark.Queue && !s.retired[retiredEpoch{mark.Consumer, mark.Epoch >> 32}] {
		isCurrent = isCurrent || c == nil || s.lacksEpoch[mark.Consumer]
		if c != nil && s.HasLostChanges && mark.Offset < c.Next { // a lost entry may have rewound it
			consumers.Edit(mark.Consumer).Next = mark.Offset
		}
	}
	if !isCurrent || c == nil && !s.HasLostChanges {
		return false
	}
	if c == nil {
		s.recreate(mark.Consumer)
	}
	if consumers.Get(mark.Consumer) == nil { // a limit has refused it
		return false
	}
	consumers.Edit(mark.Consumer).Epoch = mark.Epoch
	delete(s.lacksEpoch, mark.Consumer)
	return true
}

// recreate adds a consumer whose creation is lost. A queue is paused, since its jobs may have to run in the order of their keys.
func (s *Salvage) recreate(name record.Consumer) {
	change := entry.ConsumerChange{Op: entry.Ensure, Progress: entry.Progress{Consumer: name}}
	if name.Queue {
		change.QueueConfig = record.DefaultQueueConfig()
		change.Paused = true
	}
	s.useProvisionalIDs()
	isCreated := s.m.createConsumer(&change, new(Result)) == Accepted
	if isCreated && name.Queue {
		s.Recreated = append(s.Recreated, name)
	}
}
