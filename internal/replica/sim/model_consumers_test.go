package sim

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
)

// simConsumer is a cursor or a queue of the model during one epoch: the set of its finished records.
type simConsumer struct {
	name     record.Consumer
	topic    *simTopic
	creator  uint64
	epoch    uint64 // 0 until compareConsumers has learnt it
	settings record.QueueConfig

	first, top    record.Offset // all records below c.first are finished; all marks were for records below c.top
	finished      map[record.Offset]bool
	dead, skipped uint64
	settled       map[record.Offset]bool // letters
	firstLetter   record.Offset
	loss          *simLoss

	jobs      map[record.Offset]simJob // the jobs with a row of their own; nil for a cursor. Dead ones count as finished.
	isStrict  bool                     // MaxOpen has always been 1
	isRewound bool                     // a rewind of the queue has ended the epoch

	// hasChangedRules says that ByKey or MaxAttempts has changed, so a delivery may follow either setting. That happens
	// only if a receive creates the queue just before prepareQueue does.
	hasChangedRules bool
}

// simEpoch identifies a simConsumer. The cursors that one entry creates in several partitions have the same number.
type simEpoch struct {
	partition int
	number    uint64
}

func epochIn(topic string, number uint64) simEpoch {
	_, partition, _ := record.SplitPartition(topic)
	return simEpoch{partition, number}
}

// simInput identifies one record of one consumer.
type simInput struct {
	*simConsumer
	offset record.Offset
}

func (in simInput) String() string { return fmt.Sprintf("record %d of %s", in.offset, in.name) }

func (c *simConsumer) isFinished(offset record.Offset) bool {
	return offset < c.first || c.finished[offset]
}

// openBelow returns the unfinished records below end.
func (c *simConsumer) openBelow(stopOffset record.Offset) (open []record.Offset) {
	for offset := c.first; offset < stopOffset; offset++ {
		if !c.finished[offset] {
			open = append(open, offset)
		}
	}
	return open
}

// beginEpoch creates a consumer that starts at the given offset. It replaces any consumer of that name.
func (m *simModel) beginEpoch(name record.Consumer, first record.Offset, settings record.QueueConfig, creator uint64) {
	before := m.consumers[name]
	m.consumers[name] = &simConsumer{
		name: name, topic: m.topic(name.Topic), settings: settings, first: first, top: first, creator: creator,
		finished: map[record.Offset]bool{}, isStrict: settings.MaxOpen == 1, loss: new(simLoss),
	}
	if before != nil {
		m.consumers[name].loss = before.loss
	}
	if name.Queue {
		m.consumers[name].jobs = map[record.Offset]simJob{}
		m.inheritLetters(m.consumers[name], before)
		m.consumers[name].confine(before)
		m.consumers[name].finishGaps()
	}
}

// changeConsumer carries out a change, unless it has to be refused.
func (m *simModel) changeConsumer(change *entry.ConsumerChange) {
	t, c := m.topic(change.Topic), m.consumers[change.Consumer]
	switch {
	case t == nil, change.TopicID != 0 && change.TopicID != t.id, int(change.Next) > len(t.records):
	case change.IsWhole:
		m.changeWholeCursor(t.whole, change)
	case c == nil && !m.admitsConsumers(change.Queue, change.Creator):
	case c != nil && change.Op == entry.Rewind:
		m.beginEpoch(c.name, change.Next, c.settings, c.creator)
		c.isRewound, m.consumers[c.name].dead, m.consumers[c.name].skipped = change.Queue, c.dead, c.skipped
	case change.Op == entry.Rewind && !change.Queue, change.Op == entry.Ensure && c == nil:
		if dead := t.name + record.DeadSuffix; change.Queue && m.topic(dead) == nil {
			if m.admitTopics(1, change.Creator) != machine.Accepted {
				return
			}
			m.create(dead, record.TopicConfig{}, change.Creator)
		}
		m.beginEpoch(change.Consumer, change.Next, change.QueueConfig, change.Creator)
		m.consumers[change.Consumer].loss.mayYield = change.IsByReader
	case c == nil:
	case change.Op == entry.TakeOver:
		m.beginEpoch(c.name, c.first, c.settings, c.creator)
	case change.Op == entry.Remove:
		delete(m.consumers, c.name)
	default:
		before := c.settings
		c.settings = before.With(change.QueueConfig, change.Fields)
		if c.settings.ByKey != before.ByKey || c.settings.MaxAttempts != before.MaxAttempts {
			c.hasChangedRules = true
		}
		c.isStrict = c.isStrict && c.settings.MaxOpen == 1
	}
}

// deleteTopic deletes t with its consumers, unless a queue needs it for dead letters.
func (m *simModel) deleteTopic(t *simTopic, now int64) {
	for name := range m.consumers {
		if name.Queue && name.Topic+record.DeadSuffix == t.name {
			return
		}
	}
	t.deleted = &now
	t.removedBy = m.entry
	maps.DeleteFunc(m.consumers, func(_ record.Consumer, c *simConsumer) bool { return c.topic == t })
}

// judgeMark returns the verdict on a mark and the records that it is about, and changes nothing.
func (m *simModel) judgeMark(mark *record.Mark) (machine.Verdict, []record.Offset) {
	c := m.consumers[mark.Consumer]
	if c != nil && c.jobs != nil && c.epoch>>32 == mark.Epoch>>32 {
		v := m.judgeJob(c, mark)
		if v != machine.Accepted && v != machine.KeyTaken {
			return v, nil
		}
		return v, c.affected(mark)
	}
	if c == nil || c.epoch != mark.Epoch {
		return machine.Moved, nil
	}
	earlier := c.openBelow(mark.Offset)
	switch {
	case int(mark.Offset) > len(c.topic.records):
		return machine.NotDelivered, nil
	case earlier == nil:
		return machine.AlreadyDone, nil
	case m.judgeOthers(mark) != machine.Accepted:
		return m.judgeOthers(mark), nil
	}
	return machine.Accepted, earlier
}

// judgeOthers returns the refusal of a mark by any of its other partitions.
func (m *simModel) judgeOthers(mark *record.Mark) machine.Verdict {
	for other := range mark.OtherMarks() {
		if v, _ := m.judgeMark(&other); v == machine.Moved || v == machine.NotDelivered {
			return v
		}
	}
	return machine.Accepted
}

// hasFinishedFirst reports whether a mark is that of a batch whose first record is finished.
func (m *simModel) hasFinishedFirst(mark *record.Mark) bool {
	return slices.ContainsFunc(append(slices.Collect(mark.OtherMarks()), *mark), func(part record.Mark) bool {
		return part.Span > 0 && m.consumers[part.Consumer].isFinished(part.Offset-record.Offset(part.Span))
	})
}

// mark applies a mark and returns its verdict. output is the part that carries the mark, if any.
func (m *simModel) mark(mark *record.Mark, output *record.Part) machine.Verdict {
	if v := m.judgeOthers(mark); v != machine.Accepted {
		return v
	}
	verdict, offsets := m.judgeMark(mark)
	if verdict == machine.Accepted || verdict == machine.AlreadyDone {
		for other := range mark.OtherMarks() {
			m.mark(&other, output)
		}
	}
	c := m.consumers[mark.Consumer]
	for _, offset := range offsets {
		c.top = max(c.top, offset+1)
		if c.jobs != nil {
			m.changeJob(simInput{c, offset}, mark, output)
		} else {
			m.finish(simInput{c, offset}, mark, output)
		}
	}
	if mark.Action == record.Forget && verdict == machine.Accepted {
		c.forgetSettled(mark.End)
	}
	if mark.Action == record.Yield && verdict == machine.Accepted {
		c.loss.yielded += uint64(len(offsets))
	}
	if mark.Action == record.Report && verdict == machine.Accepted {
		c.loss.reported += uint64(mark.Offset)
	}
	if mark.Action == record.Lease && verdict != machine.Accepted {
		m.refusedLeases++
	}
	return verdict
}

func (m *simModel) finish(in simInput, mark *record.Mark, output *record.Part) {
	if isAction(mark, record.GiveUp, record.Bury) {
		in.dead++
	} else if isAction(mark, record.Skip, record.Yield) {
		in.skipped++
	}
	for in.finished[in.offset] = true; in.finished[in.first]; {
		in.first++
	}
	if m.onFinish != nil {
		m.onFinish(in, mark, output)
	}
}

// compareConsumers compares the real state machine's consumers with the model's, and returns the violated rule and the
// difference. It learns new epochs from the state machine, and accepts any number that no consumer had before.
func (m *simModel) compareConsumers(actual *machine.Machine) (rule string, _ error) {
	count := 0
	for got := range actual.Consumers() {
		if got.Consumer == simRelay { // see checkOpenRecords
			continue
		}
		count++
		c := m.consumers[got.Consumer]
		if c == nil {
			return "consumers", fmt.Errorf("%s exists", got.Consumer)
		}
		if c.epoch == 0 {
			first := actual.Consumer(record.Consumer{Topic: record.BaseTopic(got.Topic), Name: got.Name})
			isInherited := !got.Queue && first != nil && first.Topic != got.Topic && first.Epoch == got.Epoch
			if m.epochs[epochIn(c.name.Topic, got.Epoch)] != nil && !isInherited {
				return ruleNoSkips, fmt.Errorf("older tokens can move %s", c.name)
			}
			c.epoch, m.epochs[epochIn(c.name.Topic, got.Epoch)] = got.Epoch, c
		}
		if rule, err := c.compare(got); err != nil {
			return rule, err
		}
	}
	if actual.HasTopics() && actual.Summary().JobRows != m.jobRows() {
		return ruleJobRows, fmt.Errorf("%d job rows are counted, and %d exist", actual.Summary().JobRows, m.jobRows())
	}
	if count != len(m.consumers) {
		return "consumers", fmt.Errorf("%d of %d consumers exist", count, len(m.consumers))
	}
	return "", nil
}

// compare is compareConsumers for one consumer.
func (c *simConsumer) compare(got *machine.Consumer) (rule string, _ error) {
	if c.jobs != nil {
		if rule, err := c.compareJobs(got); err != nil {
			return rule, err
		}
	}
	for offset := min(c.first, got.FirstOpen()); c.jobs == nil && offset < max(c.top, got.Next); offset++ {
		in := simInput{c, offset}
		switch open := offset >= got.Next; {
		case open && c.isFinished(offset):
			return ruleStaysDone, fmt.Errorf("%s is open", in)
		case !open && !c.isFinished(offset):
			return ruleNoSkips, fmt.Errorf("%s is finished", in)
		}
	}
	if got.Unreported != c.loss.yielded-c.loss.reported {
		return ruleYields, fmt.Errorf("%s has yet to report %d jobs; want %+v", c.name, got.Unreported, *c.loss)
	}
	if got.Epoch != c.epoch || got.QueueConfig != c.settings || got.Dead != c.dead || got.Skipped != c.skipped {
		return "consumers", fmt.Errorf("%s is %#v; want epoch %#x, %+v, %d dead, %d skipped", c.name, got, c.epoch, c.settings, c.dead, c.skipped)
	}
	return "", nil
}

// hasDeadLetter reports whether output is the dead letter of the record.
func (in simInput) hasDeadLetter(output *record.Part) bool {
	return output != nil && output.Topic == in.topic.name+record.DeadSuffix && strings.HasPrefix(texts(output.Records)[0], in.text())
}

// text returns the record as consumers get it.
func (in simInput) text() string {
	_, rec := record.CutDue([]byte(in.topic.records[in.offset].text))
	return string(rec)
}
