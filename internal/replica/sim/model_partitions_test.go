package sim

import (
	"fmt"
	"slices"
	"strings"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
)

// This file has the model's rules for partitions. Each partition is a simTopic of its own, and partition 0 has the bare
// name. The model has no rules for queues on several partitions, so no client creates one.

// simWhole is a whole topic. A topic that is deleted and created again gets a new one.
type simWhole struct {
	partitions []*simTopic
	createdAt  record.Position // where the log ended at its creation
}

// hasLostRecords reports whether the floor of any partition has passed a record.
func (w *simWhole) hasLostRecords() bool {
	return slices.ContainsFunc(w.partitions, func(t *simTopic) bool { return t.lowest > 0 })
}

// newestOf returns the last record of a key below a position, in any partition. It does not care whether retention or
// compaction has removed that record.
func (w *simWhole) newestOf(key string, below record.Position) (newest *simRecord) {
	for _, t := range w.partitions {
		for _, offset := range t.byKey[key] {
			r := &t.records[offset]
			if r.position < below && (newest == nil || r.position > newest.position) {
				newest = r
			}
		}
	}
	return newest
}

// hidesValue reports whether a record of t is a tombstone whose key has an older value in another partition. Compaction
// may keep such a tombstone, since the value would otherwise become the newest of the whole topic again (K4).
func (t *simTopic) hidesValue(r *simRecord) bool {
	for _, other := range t.whole.partitions {
		for _, offset := range other.byKey[keyOf(r.text)] {
			older := &other.records[offset]
			if r.isTombstone && other != t && !older.isTombstone && older.position < r.position {
				return true
			}
		}
	}
	return false
}

func keyOf(text string) string { return string(record.KeyField([]byte(text))) }

// hasLostSuccessor reports whether a cut has taken a later record of a value's key from another partition. Readers of the whole
// topic may then leave the value out (K5).
func (t *simTopic) hasLostSuccessor(offset record.Offset) bool {
	value := &t.records[offset]
	return !value.isTombstone && slices.ContainsFunc(t.whole.partitions, func(other *simTopic) bool {
		return other != t && slices.ContainsFunc(other.byKey[keyOf(value.text)], func(at record.Offset) bool {
			return other.records[at].position > value.position && other.records[at].hiddenBy != 0
		})
	})
}

// addPartitions gives a topic count partitions.
func (m *simModel) addPartitions(w *simWhole, name string, count int, config record.TopicConfig, creator uint64) {
	for len(w.partitions) < count {
		t := &simTopic{id: uint64(len(m.topics) + 1), name: record.RowName(name, len(w.partitions)), creator: creator, whole: w, createdBy: m.entry}
		t.configure(config)
		for range m.firstOffset(t.name) {
			t.leaveOut(m.entry)
		}
		w.partitions = append(w.partitions, t)
		m.topics = append(m.topics, t)
	}
}

// update configures all partitions of the topic with the given partition 0, and may add some. A refused growth changes
// no setting either.
func (m *simModel) update(first *simTopic, to record.TopicConfig) {
	if to.KeepUnfinished && to.RetainSize == 0 {
		return
	}
	if to.PartitionCount() != len(first.whole.partitions) && !m.grow(first, to) {
		return
	}
	endsKeep := !to.KeepUnfinished && (m.format < entry.Format6 || first.config.KeepUnfinished && to.RetainSize > 0)
	for _, t := range first.whole.partitions {
		t.configure(to)
		m.makeTombstones(t)
		t.isFull = t.isFull && !endsKeep
	}
}

// grow adds partitions, unless it has to refuse that. They get each cursor that all earlier partitions have.
func (m *simModel) grow(first *simTopic, to record.TopicConfig) (hasGrown bool) {
	w := first.whole
	before := len(w.partitions)
	added := to.PartitionCount() - before
	splitsHistory := first.config.Keys == record.KeysHistory || to.Keys == record.KeysHistory
	if added < 0 || splitsHistory && m.format < entry.Format6 || m.admitTopics(uint32(added), first.creator) != machine.Accepted {
		return false
	}
	var cursors []*simConsumer
	var creators []uint64
	for name, c := range m.consumers {
		if c.topic == first && len(m.cursorsOf(w, name.Name)) == before {
			cursors = append(cursors, c)
			creators = append(creators, slices.Repeat([]uint64{c.creator}, added)...)
		}
	}
	if !m.admitsConsumers(false, creators...) {
		return false
	}
	m.addPartitions(w, first.name, to.PartitionCount(), first.config, first.creator)
	for _, c := range cursors {
		for _, t := range w.partitions[before:] {
			m.beginEpoch(record.Consumer{Topic: t.name, Name: c.name.Name}, 0, c.settings, c.creator)
		}
	}
	return true
}

// cursorsOf returns the cursors with a name in those partitions that have one.
func (m *simModel) cursorsOf(w *simWhole, name string) (cursors []*simConsumer) {
	for _, t := range w.partitions {
		if c := m.consumers[record.Consumer{Topic: t.name, Name: name}]; c != nil && c.topic == t {
			cursors = append(cursors, c)
		}
	}
	return cursors
}

// changeWholeCursor carries out a change in all partitions, or in none.
func (m *simModel) changeWholeCursor(w *simWhole, change *entry.ConsumerChange) {
	var changes []entry.ConsumerChange
	for i, t := range w.partitions {
		one := entry.ConsumerChange{Op: change.Op, Progress: change.Progress, Creator: change.Creator}
		one.Topic = t.name
		switch {
		case i > len(change.Starts): // the partition is newer than the leader's decision
			one.Next = 0
		case i > 0:
			one.Next = change.Starts[i-1].Next
		}
		if int(one.Next) > len(t.records) {
			return
		}
		changes = append(changes, one)
	}
	existing := len(m.cursorsOf(w, change.Name))
	if existing == 0 && change.MustExist {
		return
	}
	creates := change.Op == entry.Ensure || change.Op == entry.Rewind
	if creates && !m.admitsConsumers(false, slices.Repeat([]uint64{change.Creator}, len(changes)-existing)...) {
		return
	}
	for i := range changes {
		m.changeConsumer(&changes[i])
	}
}

func namesPartition(p *record.Part) bool { return p.NamesPartition || strings.Contains(p.Topic, ":") }

// isForSeveral reports whether a part has the bare name of a topic with several partitions.
func (m *simModel) isForSeveral(p *record.Part) bool {
	t := m.topic(p.Topic)
	return t != nil && len(t.whole.partitions) > 1 && !namesPartition(p)
}

// takesCount reports whether a topic takes a part that the leader has divided among count partitions. A part that a growth
// has overtaken is taken, unless the topic keeps the history of each key, which must lie in one partition.
func (m *simModel) takesCount(name string, count int) bool {
	t := m.topic(name)
	if t == nil {
		return false
	}
	actual := len(t.whole.partitions)
	return count == actual || count < actual && (m.format >= entry.Format6 || t.config.Keys != record.KeysHistory)
}

// piecesOf returns what a part appends to each partition, by partition. A part that the leader has not divided is its own
// only piece.
func piecesOf(p *record.Part) (pieces []record.Part) {
	count := int(p.Spread.Partitions)
	if count == 0 {
		return []record.Part{*p}
	}
	for partition := range count {
		piece := record.Part{Topic: record.RowName(p.Topic, partition), NamesPartition: true, Due: p.Due}
		for i, text := range texts(p.Records) {
			home := int(p.Spread.Keyless)
			if key := keyOf(text); key != "" {
				home = record.PartitionOfKey([]byte(key), count)
			}
			if home == partition && i == 0 { // a condition is about the first record
				piece.If = p.If
			}
			if home == partition {
				piece.Count++
				piece.Records = append(piece.Records, framed(text)...)
			}
		}
		if piece.Count > 0 {
			pieces = append(pieces, piece)
		}
	}
	return pieces
}

// accepted returns the outcome of a part whose pieces get these offsets.
func (m *simModel) accepted(p *record.Part, offsets []record.Offset) machine.PartOutcome {
	o := machine.PartOutcome{Offset: offsets[0]}
	if m.isForSeveral(p) {
		// A part that the leader has not divided was prepared before the first growth, and goes to partition 0.
		o.Spread = &machine.SpreadOutcome{Partitions: max(p.Spread.Partitions, 1), Offsets: offsets}
	}
	return o
}

// findPart is findID for h.Parts[i], whose group begins at from. The first attempt may have been before the topic grew.
func (m *simModel) findPart(h *entry.Batch, from, i int) (machine.PartOutcome, bool) {
	id := m.requestIDOf(h, from, i)
	if !m.isForSeveral(&h.Parts[i]) {
		return m.findID(id)
	}
	spread := id
	spread.spread = new(simSpread)
	if o, known := m.findID(spread); known {
		return o, true
	}
	o, known := m.findID(id)
	o.Spread = &machine.SpreadOutcome{Partitions: 1, Offsets: []record.Offset{o.Offset}}
	return o, known
}

// simSpread is where a divided part has gone.
type simSpread struct {
	machine.SpreadOutcome
	position record.Position
}

// describe completes the outcome of a retry. The state machine has space for one number: the offset of a single piece,
// or else the position at which the pieces begin.
func (s *simSpread) describe(o *machine.PartOutcome) {
	o.Spread = &machine.SpreadOutcome{Partitions: s.Partitions}
	if len(s.Offsets) == 1 {
		o.Offset = s.Offsets[0]
		o.Spread.Offsets = s.Offsets
	} else {
		o.Offset = 0
		o.Position = s.position
	}
}

// appendCopiedTombstones follows the parts of a new batch. A copy is appended only together with its tombstone.
func (m *simModel) appendCopiedTombstones(h *entry.Batch, out []machine.PartOutcome) {
	for _, e := range h.Echoes {
		if out[e.Part].Verdict == machine.Accepted {
			t := m.topic(record.RowName(h.Parts[e.Part].Topic, int(e.Partition)))
			m.append(t, &record.Part{Records: e.Records}, h.Timestamp)
			m.appends = append(m.appends, simAppend{topic: t, records: e.Records})
		}
	}
}

// comparePartitions returns an error unless the state machine has the model's partitions, with their settings and offsets.
func (m *simModel) comparePartitions(actual *machine.Machine) error {
	for _, t := range m.topics {
		got, exists := actual.TopicByID(t.id)
		switch {
		case exists != (t.deleted == nil):
			return fmt.Errorf("%s with id %d exists: %t", t.name, t.id, exists)
		case exists && (got.Name != t.name || got.Config != t.config || int(got.Next) != len(t.records)):
			return fmt.Errorf("topic %d is %s (%v) with %d records; want %s (%v) with %d", t.id, got.Name, got.Config, got.Next, t.name, t.config, len(t.records))
		}
	}
	if extra, exists := actual.TopicByID(uint64(len(m.topics) + 1)); exists {
		return fmt.Errorf("%s exists", extra.Name)
	}
	return nil
}
