package machine

import (
	"iter"
	"slices"
	"strings"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/state/row"
	"github.com/logd-io/logd/internal/wire/record"
)

// Pins is the range below a topic's floor in which records stay for its queues. It is zero if there is none.
//
//	deleted │ pinned while a queue has the job │ all pinned, until the fill ends │ readable
//	       From                              Filled                              To
//
// No queue gains a job in [From, Filled), so pins only disappear (Q3).
type Pins struct {
	Floor            record.Position // at or below the pinned records
	From, Filled, To record.Offset   // To is the offset at the topic's floor. A fill may have yet to reach it
	IsFilling        bool            // see entry.BeginFill; otherwise Filled equals To
}

func (p *Pins) fields(c *row.Codec) {
	row.Int(c, 1, &p.Floor)
	row.Int(c, 2, &p.From)
	row.Int(c, 3, &p.Filled)
	row.Int(c, 4, &p.To)
	c.Bool(5, &p.IsFilling)
}

// HasPins reports whether the topic may retain records below its floor.
func (t *Topic) HasPins() bool { return t.Pins != Pins{} }

// QueuesOf returns the jobs of a topic's queues. It takes sorted consumers.
func QueuesOf(topic string, consumers []*Consumer) (queues jobs.Tables) {
	i, _ := slices.BinarySearchFunc(consumers, topic, func(c *Consumer, topic string) int { return strings.Compare(c.Topic, topic) })
	for ; i < len(consumers) && consumers[i].Topic == topic; i++ {
		if consumers[i].Jobs != nil {
			queues = append(queues, consumers[i].Jobs)
		}
	}
	return queues
}

// frozenQueues returns clones of the jobs of a topic's queues.
func (s *topics) frozenQueues(t *Topic) (queues jobs.Tables) {
	for _, name := range s.queues.of(t.Name) {
		queues = append(queues, s.consumers.Get(name).Jobs.Clone())
	}
	return queues
}

// Rule returns what the topic retains, without its erasures. The queues must be frozen, and from the same moment.
func (t *Topic) Rule(queues jobs.Tables) manifest.Rule {
	if !t.HasPins() {
		return manifest.Rule{Floor: t.Floor}
	}
	p := t.Pins
	queues = append(slices.Clip(queues), jobs.New(p.Filled)) // a fill pins what a new queue would
	return manifest.Rule{Floor: t.Floor, Pinned: func(within manifest.Range) iter.Seq[manifest.Range] {
		return func(yield func(manifest.Range) bool) {
			for from, to := range queues.Ranges(max(within.From, p.From), min(within.To, p.To), jobs.Finished) {
				if !yield(manifest.Range{From: from, To: to}) {
					return
				}
			}
		}
	}}
}

// FloorLimit returns the offset up to which retention may raise the floor from lowest: the first fresh job or open record.
// Without a queue, all records wait for the first one, or those from the first scheduled one on.
func (t *Topic) FloorLimit(queues jobs.Tables, lowest record.Offset) record.Offset {
	queues = t.WithFirstQueue(queues, lowest)
	if len(queues) == 0 || t.Pins.IsFilling {
		return lowest
	}
	limit := t.Next
	if t.IsCopy() && t.Origin.Config.KeepUnfinished { // above its floor, the source may still create or rewind a queue
		limit = max(lowest, t.Origin.Lowest)
	}
	if t.HasOpenRecords() {
		limit = min(limit, max(lowest, t.ReadEnd()))
	}
	for _, q := range queues {
		j, _ := q.First(jobs.Fresh, lowest)
		limit = min(limit, j.Offset)
	}
	return limit
}

// pinsAt returns the topic's pins, or an empty range at its floor. ok is false if that needs floor, and it is outdated.
func (m *Machine) pinsAt(t *Topic, floor entry.Boundary) (_ Pins, ok bool) {
	switch {
	case t.HasPins():
		return t.Pins, true
	case !t.HasRecords():
		floor = entry.Boundary{Position: m.Next, Offset: t.Next}
	case floor.Position != t.Floor:
		return Pins{}, false
	}
	return Pins{Floor: floor.Position, From: floor.Offset, Filled: floor.Offset, To: floor.Offset}, true
}

// keep returns the verdict on k, and carries it out.
func (m *Machine) keep(k *entry.Keep, result *Result) Verdict {
	s := m.topics
	t := s.byName(k.Topic)
	restsOnConfig := k.Op == entry.RaiseFloor || k.Op == entry.SetFull
	switch {
	case t == nil || k.ID != 0 && k.ID != t.ID:
		return NotFound
	case restsOnConfig && (k.Config != t.Config || !s.mayPin(t) || !t.SparesJobs()):
		// The settings have changed since the leader decided, and may now keep these records (I36).
		return Stale
	}
	t = s.byID.Edit(t.ID)
	switch k.Op {
	case entry.RaiseFloor:
		return m.raiseOverJobs(t, k.From, k.To, k.Checked, result)
	case entry.BeginFill:
		return m.beginFill(t, k.From, k.To.Offset)
	case entry.NoteStart:
		t.HasReportedStart = true
	case entry.NoteRaises:
		t.AgeRaises = k.Raises
	case entry.EndFill:
		m.endFill(t)
	default:
		defer s.reindex(t, t.FloorKey())
		t.IsFull = k.Op == entry.SetFull
	}
	return Accepted
}

// mayPin reports whether the jobs of t keep their records below its floor.
func (s *topics) mayPin(t *Topic) bool { return t.Config.KeepUnfinished || s.Format >= entry.Format6 }

// raiseOverJobs carries out entry.RaiseFloor. A queue may have been created or rewound since the leader looked.
func (m *Machine) raiseOverJobs(t *Topic, from, to entry.Boundary, check *entry.CutCheck, result *Result) Verdict {
	p, ok := m.pinsAt(t, from)
	if !ok || p.IsFilling || to.Offset < p.To || !m.topics.holds(check) {
		return Stale
	}
	if t.ExpiresJobs() && !m.expireJobs(t, p.To, min(to.Offset, t.ReadEnd()), result) {
		// The remaining jobs would become pinned. The leader repeats the entry.
		return Stale
	}
	queues := m.topics.frozenQueues(t)
	if to.Offset > t.FloorLimit(queues, p.To) {
		// The floor would pass a fresh job, or records that wait for the topic's first queue.
		return Stale
	}
	if to.Offset > t.TombstoneLimit(queues, p.To) {
		// A tombstone could vanish before compaction has applied it, and the pinned job of its key would run (K3).
		return Stale
	}
	p.Filled = to.Offset
	p.To = to.Offset
	m.topics.acceptCheck(check, t, to.Position)
	t.noteFloor(to)
	m.setPins(t, min(to.Position, t.PositionAfter), p)
	return Accepted
}

// beginFill carries out entry.BeginFill. If until lies beyond the topic's end, its readable records go below the floor too.
// t is a row from Edit, as in the following functions.
func (m *Machine) beginFill(t *Topic, from entry.Boundary, until record.Offset) Verdict {
	p, ok := m.pinsAt(t, from)
	floor := t.Floor
	switch {
	case t.HasRecords() && !t.IsCopy():
		// The fill would put the topic's own records below the floor.
		return NotEmpty
	case !ok:
		return Stale
	case until > t.Next:
		floor = m.Next
		p.To = max(p.To, until)
	}
	p.IsFilling = true
	m.setPins(t, floor, p)
	return Accepted
}

func (m *Machine) endFill(t *Topic) {
	if p := t.Pins; p.IsFilling {
		p.To = min(p.To, t.Next)
		p.Filled, p.IsFilling = p.To, false
		m.setPins(t, t.Floor, p)
	}
}

// trim raises the floor to a position, and drops the pins below an offset.
func (m *Machine) trim(t *Topic, to entry.Boundary) {
	p := t.Pins
	p.From = max(p.From, min(to.Offset, p.To))
	p.Filled = max(p.Filled, p.From)
	if to.Position > t.Floor {
		p = Pins{}
	}
	m.setPins(t, to.Position, p)
}

// setPins raises the floor, and replaces the pins. It forgets a range that pins nothing.
func (m *Machine) setPins(t *Topic, floor record.Position, p Pins) {
	// During a fill the queues are not restored yet, so records without a job must stay too.
	if !p.IsFilling && (!m.topics.mayPin(t) || !m.topics.frozenQueues(t).Has(p.From, p.To)) {
		p = Pins{}
	}
	was := t.FloorKey()
	t.noteCut(floor)
	t.Floor = max(t.Floor, floor)
	t.Pins = p
	m.topics.reindex(t, was)
	m.raiseFloors()
}

// CanSkip reports whether t, which may be nil, accepts a hole. Holes lie below the floor, where no ordinary reader meets them.
func (t *Topic) CanSkip(count uint32) bool {
	return t != nil && t.Pins.IsFilling && t.Next+record.Offset(count) <= t.Pins.To
}

// refusesGroup reports whether the topic is too full for a group with that done. Whatever lets a queue drain still passes.
func (t *Topic) refusesGroup(done *record.Mark) bool {
	if done == nil || !done.Queue {
		return t.IsFull
	}
	helpsDrain := record.BaseTopic(done.Topic) == record.BaseTopic(t.Name) || done.Action != record.Done
	return t.IsFull && !helpsDrain
}

// replaceJobs runs a change of c.Jobs within [from, to) that may reopen finished jobs. Below the floor they stay finished,
// since their records may be gone (Q3). It returns their number.
func (s *topics) replaceJobs(c *Consumer, from, to record.Offset, change func()) (refused uint64) {
	defer s.noteJobs(c)
	p := s.byName(c.Topic).Pins
	from = max(from, p.From)
	to = min(to, p.Filled)
	if from >= to {
		change()
		return 0
	}
	before := jobs.New(to)
	if c.Jobs != nil {
		before = c.Jobs.Clone()
	}
	change()
	return c.Jobs.Confine(before, from, to)
}

// replacePage puts a page from another cluster in place of the queue's jobs.
func (s *topics) replacePage(c *Consumer, p jobs.Page) {
	c.Skipped += s.replaceJobs(c, p.From, p.To, func() { c.Jobs.Replace(p) })
}
