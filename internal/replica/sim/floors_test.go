package sim

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/wire/record"
)

// The rules of retention.
const (
	ruleRetained = "retention keeps its limits"
	ruleKept     = "unfinished jobs stay" // unless the topic's own limits delete them
)

// raiseFloor deletes the records below a position, up to the first open one.
func (t *simTopic) raiseFloor(index uint64, to record.Position) {
	for ; t.lowest < len(t.records) && !t.records[t.lowest].isFrom(to) && !t.records[t.lowest].isOpen; t.lowest++ {
		t.records[t.lowest].hiddenBy, t.records[t.lowest].deletedBy = simEntry(index), simEntry(index)
	}
}

// unpin deletes those pinned records that may go.
func (t *simTopic) unpin(index uint64, mayGo func(record.Offset) bool) {
	t.pinned = slices.DeleteFunc(t.pinned, func(offset record.Offset) bool {
		if mayGo(offset) {
			t.records[offset].deletedBy = simEntry(index)
		}
		return t.records[offset].deletedBy != 0
	})
}

func (m *simModel) queuesOf(topic string) (queues []*simConsumer) {
	for name, c := range m.consumers {
		if name.Queue && name.Topic == topic {
			queues = append(queues, c)
		}
	}
	return queues
}

// spares reports whether the floor of t must leave jobs their records. From format 6 on, the cluster's limits spare all jobs, and
// the topic's own age the dead ones.
func (m *simModel) spares(t *simTopic) bool {
	if t.config.KeepUnfinished || m.format < entry.Format6 {
		return t.config.KeepUnfinished
	}
	awaitsQueue := t.unclaimed.To > 0 && !t.config.HasOwnRetention()
	return t.pins != machine.Pins{} || t.isFull || awaitsQueue || slices.ContainsFunc(m.queuesOf(t.name), func(q *simConsumer) bool {
		return !t.config.HasOwnRetention() || t.config.RetainAge > 0 && len(q.inState(jobs.Dead)) > 0
	})
}

// hasStrictSize reports whether the topic's own size deletes jobs of every kind.
func (t *simTopic) hasStrictSize() bool { return t.config.RetainSize > 0 && !t.config.KeepUnfinished }

// expiring ends a job whose record has reached its topic's own age.
var expiring = &record.Mark{Action: record.Skip}

// followExpiry ends those jobs below a new floor that the state machine has ended, if the topic's own age allows it. Whether the
// entry was stale depends on state that the model lacks. compareConsumers notices any other job that has gone; mu is held.
func (o *oracle) followExpiry(k *entry.Keep, m *machine.Machine) {
	t := o.model.topics[k.ID-1]
	if k.Op != entry.RaiseFloor || t.config.RetainAge == 0 || t.config.KeepUnfinished {
		return
	}
	for _, q := range o.model.queuesOf(t.name) {
		actual := m.Consumer(q.name)
		for _, states := range [][]jobs.State{{jobs.Blocked}, {jobs.Fresh, jobs.Scheduled, jobs.Ready, jobs.Delayed}} {
			for offset := record.Offset(t.lowest); actual != nil && offset < k.To.Offset; offset++ {
				if q.job(offset).is(states...) && actual.Jobs.Get(offset).State == jobs.Finished {
					q.top = max(q.top, offset+1)
					o.model.changeJob(simInput{q, offset}, expiring, nil)
				}
			}
		}
	}
}

// follows reports whether the floors for an age affect a topic. Age 0 stands for the cluster's retention.
func (m *simModel) follows(t *simTopic, age time.Duration) bool {
	source, isDead := strings.CutSuffix(t.name, record.DeadSuffix)
	hasLetters := isDead && m.queuesOf(source) != nil
	return t.config.RetainAge == age && !m.spares(t) && (age > 0 || t.config.RetainSize == 0 && t.byKey == nil && !hasLetters)
}

// retain carries out the entries of retention and erasure, but see followPins.
func (m *simModel) retain(index uint64, c entry.Control) {
	for _, f := range append(c.Floors, entry.Floor{Position: c.Lowest}) {
		for _, t := range m.topics {
			if m.follows(t, f.Age) {
				t.raiseFloor(index, f.Position)
			}
		}
	}
	for _, cut := range c.Cuts {
		if t := m.topics[cut.Topic-1]; t.config == cut.Config && (!m.spares(t) || t.hasStrictSize()) {
			t.raiseFloor(index, cut.Floor)
		}
	}
	if k := c.Keep; k != nil {
		if t := m.topics[k.ID-1]; k.Op == entry.ClearFull || k.Op == entry.SetFull && k.Config == t.config && m.spares(t) {
			t.isFull = k.Op == entry.SetFull
		}
	}
	if c.Erase != nil && m.forceCompaction(index, c.Erase) {
		m.erase(index, c.Erase)
	}
}

func (m *simModel) erase(index uint64, e *manifest.Erase) {
	for _, r := range e.Ranges {
		t := m.topics[e.Topic-1]
		if t.deleted != nil {
			return
		}
		for offset := r.From; offset < r.To; offset++ {
			t.records[offset].erasedBy = cmp.Or(t.records[offset].erasedBy, simEntry(index))
		}
		for _, q := range m.queuesOf(t.name) {
			for _, offset := range q.rowsWithin(r) {
				m.changeJob(simInput{q, offset}, erasing, nil)
			}
		}
	}
}

// rowsWithin returns the jobs whose rows lie wholly within a range, blocked ones first.
func (c *simConsumer) rowsWithin(r manifest.Range) (offsets []record.Offset) {
	for offset := r.From; offset < r.To; offset++ {
		first, last := offset, offset
		for c.isPassed(offset) && c.isPassed(first-1) {
			first--
		}
		for c.isPassed(offset) && c.isPassed(last+1) {
			last++
		}
		if j := c.job(offset); j.is(jobs.Blocked) {
			offsets = slices.Insert(offsets, 0, offset)
		} else if offset < c.top && !j.is(jobs.Finished) && r.From <= first && last < r.To {
			offsets = append(offsets, offset)
		}
	}
	return offsets
}

// usesErased reports whether a mark would deliver or copy a record that awaits its purge.
func (m *simModel) usesErased(mark *record.Mark) bool {
	c := m.consumers[mark.Consumer]
	return c != nil && c.epoch == mark.Epoch && isAction(mark, record.Lease, record.Adopt, record.Retry, record.GiveUp) &&
		slices.ContainsFunc(m.erasures, func(e manifest.Erasure) bool {
			return e.Topic == c.topic.id && e.From <= mark.Offset && mark.Offset < e.To
		})
}

// confine keeps a new or rewound queue from gaining jobs among the pins (Q3). before is nil for a new one.
func (c *simConsumer) confine(before *simConsumer) {
	for offset := max(c.first, c.topic.pins.From); offset < c.topic.pins.To; offset++ {
		if before == nil || before.job(offset).is(jobs.Finished) {
			c.finished[offset], c.top = true, offset+1
		}
	}
	for c.finished[c.first] {
		c.first++
	}
}

// isFresh reports whether one of the queues has yet to reach a record. Without any, a later queue counts.
func (t *simTopic) isFresh(queues []*simConsumer, offset record.Offset) bool {
	if queues == nil {
		return t.config.KeepUnfinished || t.unclaimed.To == 0 || t.unclaimed.From <= offset && offset < t.unclaimed.To
	}
	return slices.ContainsFunc(queues, func(q *simConsumer) bool { return q.job(offset).is(jobs.Fresh) })
}

// followPins takes the floor of a topic that spares jobs from the state machine, and derives its pinned records from the
// model's queues. Then it checks that the machine lets tasks drop none of them; mu is held.
func (o *oracle) followPins(t *simTopic, actual machine.Topic, m *machine.Machine) {
	queues := o.model.queuesOf(t.name)
	t.unclaimed = actual.Unclaimed
	spares := o.model.spares(t)
	for ; spares && t.lowest < int(t.offsetFrom(actual.Floor)); t.lowest++ {
		offset := record.Offset(t.lowest)
		// A floor in a hole has only a guessed position.
		if !t.mayLack(offset) && t.isFresh(queues, offset) {
			o.violateLocked(ruleKept, "entry %d takes the floor of %s past the fresh job %d", o.applied, t.name, offset)
		}
		t.records[offset].hiddenBy, t.pinned = simEntry(o.applied), append(t.pinned, offset)
	}
	dropsAll := !spares || t.hasStrictSize() && !actual.HasPins()
	t.unpin(o.applied, func(offset record.Offset) bool {
		return dropsAll || !slices.ContainsFunc(queues, func(q *simConsumer) bool { return !q.job(offset).is(jobs.Finished) })
	})
	t.pins = actual.Pins
	if len(t.pinned) == 0 {
		return
	}
	rule := m.Rule(t.id)
	for _, offset := range t.pinned {
		if !t.mayLack(offset) && (rule.CountPinned(manifest.Range{From: offset, To: offset + 1}) == 0 || t.records[offset].position < m.Lowest) {
			o.violateLocked(ruleKept, "entry %d deletes the record of job %d of %s", o.applied, offset, t.name)
		}
	}
}

// checkFloors compares the floors with the model's, after each entry; mu is held.
func (o *oracle) checkFloors(m *machine.Machine) {
	if !m.HasTopics() {
		return
	}
	for actual := range m.Topics() {
		if int(actual.ID) > len(o.model.topics) {
			continue // the verdicts differ, which has a rule of its own
		}
		t := o.model.topics[actual.ID-1]
		o.followPins(t, actual, m)
		if got := t.offsetFrom(max(actual.Floor, m.Lowest)); int(got) != t.lowest {
			o.violateLocked(ruleRetained, "%s begins at offset %d after entry %d; want %d", t.name, got, o.applied, t.lowest)
		}
	}
}

// checkLimits checks that the leader's retention has just deleted only records beyond a topic's own limits; mu is held. It
// goes by the true time, whatever the nodes' clocks do, so it needs timestamps without skew.
func (o *oracle) checkLimits() {
	for _, t := range o.model.topics {
		last := t.recordsEnd(t.lowest) - 1
		if !t.config.HasOwnRetention() || t.config.KeepUnfinished || last < 0 || t.records[last].hiddenBy != simEntry(o.applied) {
			continue
		}
		var size int64
		for _, r := range t.records[last:] {
			size += int64(len(r.text))
		}
		age := time.Since(time.Unix(0, t.records[last].appended))
		switch {
		case t.config.RetainAge > 0 && age >= t.config.RetainAge:
		case t.config.RetainSize > 0 && size >= t.config.RetainSize/4: // the limit counts framing too
			o.counts.SizeCuts++
		default:
			o.violateLocked(ruleRetained, "entry %d deletes record %d of %s (%v), %v old and %d bytes from the end", o.applied, last, t.name, t.config, age, size)
		}
	}
}

// checkNoPlanRefused reports the bugs of a planner that the leader's second check would hide; mu is held.
func (o *oracle) checkNoPlanRefused(n *simNode) {
	if n.metrics.refusedPlans() > 0 {
		o.violateLocked(ruleRetained, "%s has planned to delete a record before its age, at or before entry %d", n.id, o.applied)
	}
}
