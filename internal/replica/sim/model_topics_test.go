package sim

import (
	"maps"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
)

// simTopic is a topic of the model, or one partition of it: the list of all records that it ever got.
type simTopic struct {
	simIndex
	id      uint64
	name    string
	creator uint64
	config  record.TopicConfig
	records []simRecord // by offset
	lowest  int         // retention has dropped the records below this offset
	traced  int         // the value of lowest that the trace has
	deleted *int64      // the time of deletion; nil while the topic exists

	pinned []record.Offset // the records below lowest that stay for queues
	pins   machine.Pins    // the range that may have any, as the state machine has it
	isFull bool

	unclaimed machine.Unclaimed // the scheduled records that await the first queue, as the state machine has them

	whole        *simWhole
	createdBy    simEntry
	removedBy    simEntry
	kafkaBatches []simKafkaBatch
}

type simRecord struct {
	simKeyRow
	simFate
	text     string
	position record.Position
	appended int64
	due      record.Millis
	isGap    bool // the topic has left the offset out. Its position is one above that of the record before it

	appendedBy simEntry
	hiddenBy   simEntry // it took the topic's floor past the record
	deletedBy  simEntry // no file needs the record after it
	erasedBy   simEntry
}

// simEntry is the index of the entry that did something, or 0 if none has.
type simEntry uint64

func (e simEntry) isBy(index uint64) bool { return e != 0 && uint64(e) <= index }

// simLocation says which record has a position.
type simLocation struct {
	topic  *simTopic
	offset int
	latest int64 // append time, of all records up to this one
}

func (p simLocation) record() *simRecord { return &p.topic.records[p.offset] }

// newest returns the last topic that had the name, or nil.
func (m *simModel) newest(name string) *simTopic {
	for _, t := range slices.Backward(m.topics) {
		if t.name == name {
			return t
		}
	}
	return nil
}

// topic returns the topic that has the name, or nil.
func (m *simModel) topic(name string) *simTopic {
	if t := m.newest(name); t != nil && t.deleted == nil {
		return t
	}
	return nil
}

func (m *simModel) create(name string, config record.TopicConfig, creator uint64) {
	m.addPartitions(&simWhole{createdAt: m.next}, name, config.PartitionCount(), config, creator)
}

func (m *simModel) append(t *simTopic, p *record.Part, now int64) {
	for _, text := range texts(p.Records) {
		for _, c := range m.scheduledIn(p) {
			offset := record.Offset(len(t.records))
			c.jobs[offset], c.top = simJob{state: jobs.Scheduled, due: p.Due}, offset+1
		}
		location := simLocation{t, len(t.records), now}
		if m.next > 0 {
			location.latest = max(now, m.log[m.next-1].latest)
		}
		for tag := range tags(text) {
			m.tagged[tag] = append(m.tagged[tag], location)
		}
		m.log, t.records = append(m.log, location), append(t.records, simRecord{text: text, position: m.next, appended: now, due: p.Due, appendedBy: m.entry})
		t.index(record.Offset(location.offset))
		t.mayHaveNulls = t.mayHaveNulls || t.byKey != nil && isNullValue(text)
		m.next++
	}
}

// control carries out a control entry.
func (m *simModel) control(index uint64, c entry.Control) {
	m.entry = simEntry(index)
	if c.Limits != nil {
		m.setLimits(c.Format, *c.Limits)
	}
	if c.Tick != nil {
		m.tick(*c.Tick)
	}
	if c.Jump != nil {
		m.jump(c.Jump.To)
	}
	m.retain(index, c)
	if c.Consumer != nil {
		m.changeConsumer(c.Consumer)
	}
	if c.Topic == nil {
		return
	}
	switch t := m.topic(c.Topic.Name); {
	case t == nil && c.Topic.Op == entry.Create && m.admitTopics(uint32(c.Topic.Config.PartitionCount()), c.Topic.Creator) == machine.Accepted:
		m.create(c.Topic.Name, c.Topic.Config, c.Topic.Creator)
	case t != nil && c.Topic.Op == entry.Update:
		m.update(t, t.config.With(c.Topic.Config, c.Topic.Fields))
	case t != nil && c.Topic.Op == entry.Trim && c.Topic.ID == t.id && c.Topic.Floor <= t.stablePosition():
		t.raiseFloor(index, c.Topic.Floor)
		t.unpin(index, func(offset record.Offset) bool { return offset < c.Topic.First })
	case t != nil && c.Topic.Op == entry.Delete:
		for _, partition := range t.whole.partitions {
			m.deleteTopic(partition, c.Topic.Time)
			if partition.deleted != nil {
				partition.raiseFloor(index, m.next)
				partition.unpin(index, func(record.Offset) bool { return true })
			}
		}
	}
}

func partsFor(topic string, parts []record.Part) int {
	return len(slices.DeleteFunc(slices.Clone(parts), func(p record.Part) bool { return p.Topic != topic }))
}

// judge returns the outcomes of the group that begins at h.Parts[from], and changes nothing.
func (m *simModel) judge(h *entry.Batch, from int) (out []machine.PartOutcome) {
	group := maps.Collect(record.Groups(h.Parts))[from]
	refusal := func(v machine.Verdict, cause int, offset record.Offset) []machine.PartOutcome {
		return slices.Repeat([]machine.PartOutcome{{Verdict: v, Cause: from + cause, Offset: offset}}, len(group))
	}
	last := 0
	for i, p := range group {
		if p.Refused {
			return refusal(machine.Refused, i, 0)
		}
	}
	if group[0].Kafka != nil {
		if outcomes := m.judgeKafka(group, from); outcomes != nil {
			return outcomes
		}
	}
	for i := range group {
		if o, ok := m.findPart(h, from, from+i); o.Verdict == machine.OtherRecords {
			return refusal(o.Verdict, i, o.Offset)
		} else if ok {
			out, last = append(out, o), i
		}
	}
	if len(out) == len(group) {
		return out
	} else if len(out) > 0 {
		found := out[len(out)-1]
		out = refusal(machine.KeyReused, last, found.Offset)
		out[last].Verified = found.Verified
		return out
	}
	if group[0].Done != nil {
		if v, _ := m.judgeMark(group[0].Done); v == machine.Stale && group[0].Done.Action == record.Done || m.usesErased(group[0].Done) {
			return refusal(machine.AlreadyDone, 0, 0)
		} else if v != machine.Accepted {
			return refusal(v, 0, 0)
		}
	}
	for i, p := range group {
		if count := int(p.Spread.Partitions); count > 0 && !m.takesCount(p.Topic, count) {
			return refusal(machine.OtherPartitions, i, 0)
		}
	}
	var plan simPlan
	for i := range group {
		var offsets []record.Offset
		for _, piece := range piecesOf(&group[i]) {
			v, offset := m.judgePiece(h, group[0].Done, &plan, piece)
			if v != machine.Accepted {
				out = refusal(v, i, offset)
				for n := range out {
					out[n].Holder = m.conflictingHolder(&piece, v, offset)
				}
				return out
			}
			offsets = append(offsets, offset)
		}
		out = append(out, m.accepted(&group[i], offsets))
	}
	if done := group[0].Done; done != nil && m.hasFinishedFirst(done) {
		return refusal(machine.Moved, 0, 0)
	}
	return out
}

// simPlan is what a group would do, as far as it has been judged.
type simPlan struct {
	pieces  []record.Part
	created uint32 // topics
	jobRows int
}

// judgePiece returns the verdict on the next piece of a group, and the offset that goes with it. It adds the piece to the plan.
// done is the group's.
func (m *simModel) judgePiece(h *entry.Batch, done *record.Mark, plan *simPlan, p record.Part) (machine.Verdict, record.Offset) {
	var next record.Offset
	for _, earlier := range plan.pieces {
		if earlier.Topic == p.Topic {
			next += record.Offset(earlier.Count)
		}
	}
	plan.pieces = append(plan.pieces, p)
	t, former := m.topic(p.Topic), m.newest(p.Topic)
	needsOnePartition := p.Conditional || p.If != nil && !p.If.IsWhole || p.Kafka != nil || p.Spread.IsDeclined
	switch {
	case m.isForSeveral(&p) && needsOnePartition:
		return machine.Partitioned, record.Offset(len(t.whole.partitions))
	case m.isForSeveral(&p) && !m.takesCount(p.Topic, 1):
		return machine.OtherPartitions, next
	case t != nil && t.isFull && done == nil:
		return machine.TopicFull, next
	case t != nil:
		next += record.Offset(len(t.records))
	case namesPartition(&p):
		return machine.NotFound, next
	case p.NeedsKeys():
		return machine.NoKeys, next
	case next > 0: // an earlier part creates the topic
	case former != nil && h.Timestamp < *former.deleted+int64(time.Hour):
		return machine.Deleted, next
	default:
		plan.created++
		if v := m.admitTopics(plan.created, h.Creator); v != machine.Accepted {
			return v, next
		}
	}
	var finalGap record.Offset // its length
	if t != nil {
		finalGap = record.Offset(len(t.records) - t.recordsEnd(len(t.records)))
	} else {
		finalGap = m.firstOffset(p.Topic)
		next += finalGap
	}
	if p.Conditional && p.Expected != next && p.Expected != next-finalGap {
		return machine.Conflict, next
	}
	if v, end := m.judgeKey(&p); v != machine.Accepted {
		return v, end
	}
	plan.jobRows += len(m.scheduledIn(&p)) * int(p.Count+1)
	if plan.jobRows > 0 && !m.canWait(plan.jobRows) && !m.fitsShares(m.scheduledBy(plan.pieces)) {
		return machine.TooManyJobs, next
	}
	return machine.Accepted, next
}

// simPlacement says where an accepted part has gone.
type simPlacement struct {
	position   record.Position
	partitions uint16 // among which the leader had divided it; 0: it had not
}

// simAppend is records that a batch has appended to one partition.
type simAppend struct {
	topic   *simTopic
	records []byte
	first   *record.Part // of their group; nil for a copied tombstone
}

// decideParts applies a new batch with parts. It returns each part's outcome, and where the accepted parts have gone.
func (m *simModel) decideParts(index uint64, h *entry.Batch) (out []machine.PartOutcome, placed map[int]simPlacement) {
	placed = map[int]simPlacement{}
	for from := 0; from < len(h.Parts); from = len(out) {
		out = append(out, m.judge(h, from)...)
		if p, v := &h.Parts[from], out[from].Verdict; p.Done != nil && (v == machine.Accepted || v == machine.Duplicate) {
			m.mark(p.Done, p) // the client hears of success in both cases
		}
		for i := from; i < len(out) && out[i].Verdict == machine.Accepted; i++ {
			p := h.Parts[i]
			if m.topic(p.Topic) == nil {
				m.create(p.Topic, record.TopicConfig{}, h.Creator)
			}
			placed[i] = simPlacement{m.next, p.Spread.Partitions}
			id := m.requestIDOf(h, from, i)
			if p.Spread.Partitions > 0 {
				id.spread = &simSpread{*out[i].Spread, m.next}
			}
			m.remember(index, id)
			if id.spread != nil && len(id.spread.Offsets) > 1 && m.format >= entry.Format6 {
				id.part = -1 - id.part // a second row, which only a restored topic reads
				m.remember(index, id)
			}
			if p.Kafka != nil { // only a group's first part has it
				m.topic(p.Topic).rememberKafka(h.Parts[from:len(out)])
			}
			for _, piece := range piecesOf(&p) {
				m.append(m.topic(piece.Topic), &piece, h.Timestamp)
				m.appends = append(m.appends, simAppend{topic: m.topic(piece.Topic), records: piece.Records, first: &h.Parts[from]})
			}
			if k := h.Parts[from].Kafka; k != nil && k.Opened != 0 {
				m.openRecords(k.ProducerID, p.Count)
			}
		}
	}
	m.appendCopiedTombstones(h, out)
	return out, placed
}

// repeatParts returns the outcomes of the parts of a repeated batch.
func (m *simModel) repeatParts(h *entry.Batch, placed map[int]simPlacement) (out []machine.PartOutcome) {
	for from := 0; from < len(h.Parts); from = len(out) {
		isOpen := false
		if done := h.Parts[from].Done; done != nil {
			v, _ := m.judgeMark(done)
			isOpen = v == machine.Accepted
		}
		for _, o := range m.judge(h, from) {
			if at, ok := placed[len(out)]; ok {
				o = machine.PartOutcome{Verdict: machine.Repeated, Position: at.position}
				if at.partitions > 0 || m.isForSeveral(&h.Parts[len(out)]) {
					o.Spread = &machine.SpreadOutcome{Partitions: max(at.partitions, 1)}
				}
			} else if o.Verdict == machine.Accepted || o.Verdict == machine.Duplicate && isOpen {
				o = machine.PartOutcome{Verdict: machine.RefusedBefore, Cause: from}
			}
			out = append(out, o)
		}
	}
	return out
}
