package salvage

import (
	"time"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
)

// retiredEpoch stands for the tokens that a cursor no longer accepts. It lacks the half of the epoch that has the record check.
type retiredEpoch struct {
	cursor record.Consumer
	upper  uint64
}

func (s *State) changeConsumer(c *entry.ConsumerChange) {
	c.TopicID = s.resolve(c.Topic, c.TopicID)
	if c.Op == entry.Ensure {
		s.needTopic(c.Topic)
	}
	if t, ok := s.m.Topic(c.Topic); ok {
		// The newest records may be lost, and the machine refuses a consumer beyond its topic's end.
		c.Next = min(c.Next, t.Next)
	}
	rows := []string{c.Topic}
	if c.IsWhole {
		s.fitStarts(c)
		rows = s.m.RowNames(c.Topic)
	}
	former := make(map[record.Consumer]*machine.Consumer)
	for _, row := range rows {
		part := c.InRow(row)
		s.allowRewind(part)
		former[part.Consumer] = s.m.Consumer(part.Consumer)
	}
	s.change(entry.Control{Consumer: c})
	for name, before := range former {
		s.noteEpoch(name, before)
		if before != nil {
			s.retire(before)
		}
	}
}

// noteEpoch follows a change of a consumer, of which before is a copy or nil. It reports whether the epoch has changed.
func (s *State) noteEpoch(name record.Consumer, before *machine.Consumer) bool {
	after := s.m.Consumer(name)
	isNew := before == nil || after == nil || before.Epoch != after.Epoch
	if isNew {
		s.lacksEpoch[name] = true
	}
	return isNew
}

func (s *State) retire(c *machine.Consumer) {
	s.retired[retiredEpoch{c.Consumer, c.Epoch >> 32}] = true
}

// fitStarts adds the partitions that a whole change shows to exist, and keeps its offsets within them.
func (s *State) fitStarts(c *entry.ConsumerChange) {
	if c.Op == entry.Ensure {
		s.needTopic(record.RowName(c.Topic, len(c.Starts)))
	}
	for i := range c.Starts {
		if t, ok := s.m.Topic(record.RowName(c.Topic, i+1)); ok {
			c.Starts[i].Next = min(c.Starts[i].Next, t.Next)
		}
	}
}

// applyDone carries out the mark of an accepted group, whose first record has the given offset.
func (s *State) applyDone(mark record.Mark, appended int64, first record.Offset) {
	if mark.Action == record.GiveUp || mark.Action == record.Bury {
		mark.Time = record.Millis(appended / int64(time.Millisecond))
	}
	s.applyMark(mark, true, first)
	if !mark.Queue {
		s.edit.DropRedriven(mark)
	}
}

// applyMark carries out a mark. isCurrent says that it has had its consumer's epoch.
func (s *State) applyMark(mark record.Mark, isCurrent bool, letter record.Offset) {
	for other := range mark.OtherMarks() {
		s.applyMark(other, isCurrent, 0)
	}
	if t, ok := s.m.Topic(mark.Topic); ok && mark.Offset <= t.Next && s.adoptEpoch(&mark, isCurrent) {
		s.edit.Mark(mark, letter) // the jobs of lost marks stay unfinished, and hold back no later ones
	}
}

// adoptEpoch reports whether a mark counts. Epochs come from the hash of all entries, so after a lost one only marks show them.
// A mark that does not count makes a record be delivered again, while a stale one would skip it.
func (s *State) adoptEpoch(mark *record.Mark, isCurrent bool) bool {
	c := s.edit.Consumer(mark.Consumer)
	if c != nil && c.Epoch == mark.Epoch {
		return true
	}
	if !mark.Queue && !s.retired[retiredEpoch{mark.Consumer, mark.Epoch >> 32}] {
		isCurrent = isCurrent || c == nil || s.lacksEpoch[mark.Consumer]
		if c != nil && s.HasLostChanges && mark.Offset < c.Next { // a lost entry may have rewound it
			c.Next = mark.Offset
		}
	}
	if !isCurrent || c == nil && !s.HasLostChanges {
		return false
	}
	if c == nil && !s.recreate(mark.Consumer) {
		return false
	}
	s.edit.Consumer(mark.Consumer).Epoch = mark.Epoch
	delete(s.lacksEpoch, mark.Consumer)
	return true
}

// recreate adds a consumer whose creation is lost, and reports whether the limits allow that. A queue is paused, since its jobs
// may have to run in the order of their keys.
func (s *State) recreate(name record.Consumer) bool {
	p := entry.Progress{Consumer: name}
	if name.Queue {
		p.QueueConfig = record.DefaultQueueConfig()
		p.Paused = true
	}
	s.useProvisionalIDs()
	isCreated := s.edit.CreateConsumer(p)
	if isCreated && name.Queue {
		s.Recreated = append(s.Recreated, name)
	}
	return isCreated
}
