package catalog

import (
	"maps"
	"slices"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/commitlog"
)

// Update describes the effect of some entries on the existing topics. The catalog finds new ones by their ids.
type Update struct {
	Accepted []commitlog.Applied
	Names    []string // the topics that control entries named
	Bases    []string // the topics whose partitions may all have changed
	Floors   []entry.Floor
	IDs      []uint64 // the topics that control entries named by id
	All      bool     // any topic may have changed

	erased []uint64 // the topics that erasures named
}

// Add notes a control entry.
func (u *Update) Add(c entry.Control) {
	if c.Topic != nil {
		u.Names = append(u.Names, c.Topic.Name)
	}
	if c.Topic != nil && c.Topic.Op != entry.Trim {
		u.Bases = append(u.Bases, record.BaseTopic(c.Topic.Name))
	}
	if c.Jump != nil && c.Jump.Topic != "" {
		u.Names = append(u.Names, c.Jump.Topic)
	}
	if c.Keep != nil {
		u.Names = append(u.Names, c.Keep.Topic)
	}
	if m := c.Mirror; m != nil {
		for i := range m.Bindings {
			u.Bases = append(u.Bases, record.BaseTopic(m.Bindings[i].Name))
		}
		if m.DeletesTopics() {
			u.Bases = append(u.Bases, entry.WithLetters(m.Patterns[0])...)
		}
		u.All = u.All || m.Op == entry.Promote
	}
	for i := range c.Cuts {
		u.IDs = append(u.IDs, c.Cuts[i].Topic)
	}
	for _, check := range c.CutChecks() {
		for _, d := range check.Doubts {
			u.IDs = append(u.IDs, d.Partition)
		}
	}
	if c.Erase != nil {
		u.IDs = append(u.IDs, c.Erase.Topic)
		u.erased = append(u.erased, c.Erase.Topic)
	}
	for i := 0; c.Swap != nil && i < len(c.Swap.Compacted); i++ {
		u.IDs = append(u.IDs, c.Swap.Compacted[i].Topic)
	}
	u.Floors = append(u.Floors, c.Floors...)
	if c.Lowest > 0 {
		u.Floors = append(u.Floors, entry.Floor{Position: c.Lowest})
	}
}

// Load replaces all topics with those of m. The log's readable records must be exactly the records that m has accepted.
func (c *Catalog) Load(m *machine.Machine) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.loads.Add(1)
	c.wakeAll()
	c.Consumers.clear()
	clear(c.slots)
	c.laterSlots = 0
	clear(c.byID)
	clear(c.successors)
	clear(c.Keys.topicIDs)
	clear(c.withOpenByID)
	clear(c.waitedAt)
	clear(c.largestParts)
	clear(c.Keys.tails.byTopic)
	wait.Wake(c.Keys.tails.work)
	c.names.Clear()
	c.floors = machine.NewFloorIndex()
	c.journal.isPaused = true
	c.stage(m, Update{All: true})
	c.Keys.noteErasures(slices.Collect(maps.Keys(c.Keys.topicIDs)), m.Manifest().Urgent) // the state does not say which topics had one
	for state := range m.Consumers() {
		c.Consumers.show(state.Consumer, state)
	}
	c.Consumers.groups.load(m)
	c.showChanges()
	c.wake()
	c.journal.reset()
	c.rules.Add(1)
	c.version.Store(m.Applied)
}

// WatchLoads returns a check that fails with ErrRestoring after the next Load. A restart of Raft loads an older state, so
// a leader's confirmation does not cover what is read after it.
func (c *Catalog) WatchLoads() (check func() error) {
	loads := c.loads.Load()
	return func() error {
		if c.loads.Load() != loads {
			return ErrRestoring
		}
		return nil
	}
}

// Begin must precede the machine's Apply, which changes the job tables that the catalog shares.
func (c *Catalog) Begin() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.isApplying = true
}

// Stage copies the changed topics of m. Readers see their new records when the log publishes them.
func (c *Catalog) Stage(m *machine.Machine, u Update) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.isApplying = true
	hasSwap := c.View().Last != m.Manifest().Last
	c.stage(m, u)
	c.Keys.noteErasures(u.erased, m.Manifest().Urgent)
	// Until Wake, readers get a written topic with its old floor. They would take what the new packs leave out for a hole.
	c.isOutrun = hasSwap && slices.ContainsFunc(c.written, write.deletesRecords)
}

// deletesRecords reports whether the staged entries also raise the floor of the written topic, or release its pinned records.
func (w write) deletesRecords() bool {
	before, after := &w.published, &w.slot.staged
	return before.Floor < after.Floor || before.PinFloor() < after.PinFloor()
}

func (c *Catalog) stage(m *machine.Machine, u Update) {
	if m.Summary().Changes != c.summary.Changes || m.Summary().Limits != c.summary.Limits {
		c.shares = sharesOf(m)
	}
	firstNewID := c.summary.NextID
	u.All = u.All || m.Summary().Jumps != c.summary.Jumps
	c.staged = m.Next
	c.applied = m.Applied
	c.summary = m.Summary()
	c.bytes = m.Bytes
	c.links = m.Links()
	c.showView(m)
	if c.Format() != m.Format() {
		// Format 1 has no slots, and format 2 raises floors that the index of floors does not list.
		u.All = true
		c.format.Store(int32(m.Format()))
	}
	if !m.HasTopics() {
		return
	}
	for _, name := range c.namedRows(m, u.Names, u.Bases) {
		t, exists := m.Topic(name)
		// The topic was deleted, and perhaps created again. Its readers must not continue in the new topic's offsets.
		if s := c.slots[name]; s != nil && s.staged.ID != t.ID {
			c.remove(s)
		}
		if exists {
			c.put(t)
		}
	}
	// An entry may create rows that it does not name, such as those of dead letters.
	if !u.All && firstNewID < c.summary.NextID {
		for t := range m.TopicsFrom(firstNewID) {
			c.put(t)
		}
	}
	refresh := func(id uint64) {
		if t, ok := m.TopicByID(id); ok {
			c.put(t)
		}
	}
	for i := range u.Accepted {
		refresh(u.Accepted[i].Link.Topic)
	}
	for _, id := range u.IDs {
		refresh(id)
	}
	for _, f := range u.Floors {
		for _, id := range c.floors.Below(f) {
			refresh(id)
		}
	}
	if u.All {
		for t := range m.Topics() {
			c.put(t)
		}
	}
}

// put stages one topic; mu is held.
func (c *Catalog) put(t machine.Topic) {
	s := c.slots[t.Name]
	if s == nil {
		s = new(slot)
		c.slots[t.Name], c.byID[t.ID] = s, s
		c.laterSlots += min(partitionOf(t.Name), 1)
		c.names.ReplaceOrInsert(t.Name)
		c.bareCalls.noteNewRow(t.Name)
		c.Consumers.watches.noteRow(t.Name)
	}
	// The end of a transaction counts as growth: it shows records, or lets readers pass them.
	hasGrown := t.SeenPosition() != s.staged.SeenPosition() || t.Next != s.staged.Next
	if hasGrown && s.staged.ID == 0 {
		c.created = append(c.created, s)
		s.write = -1
	} else if hasGrown {
		c.written = append(c.written, write{s, s.staged})
		s.write = len(c.written)
	}
	c.floors.Move(s.staged.FloorKey(), t.FloorKey())
	added := record.Offset(t.Gaps().Count(s.staged.Next, t.Next))
	if t.HasKeys() && !s.staged.HasKeys() {
		c.Keys.topicIDs[t.ID] = struct{}{}
		added = record.Offset(t.Gaps().Count(0, t.Next))
	}
	if t.Keys.Nulls.Since != s.staged.Keys.Nulls.Since { // the index in memory lists the new tombstones as values
		delete(c.Keys.tails.byTopic, t.ID)
		added = record.Offset(t.Gaps().Count(0, t.Next))
	}
	c.Keys.tails.note(&t, added, c.View())
	c.noteOpen(&s.staged, &t)
	c.noteLargePart(&t)
	if s.staged.ID != 0 && !retainsAlike(&s.staged, &t) {
		c.rules.Add(1)
	}
	for _, id := range t.FormerIDs() {
		c.successors[id] = t.ID
	}
	s.staged = t
	c.journal.note(s)
}

// retainsAlike reports whether two states of a topic have the same manifest.Rule, apart from erasures, jobs and null values.
func retainsAlike(a, b *machine.Topic) bool {
	hasSameKeys := a.Config.Keys == b.Config.Keys && a.Keys.Since == b.Keys.Since && a.Keys.PinsSince == b.Keys.PinsSince
	return a.Floor == b.Floor && a.Pins == b.Pins && hasSameKeys
}

// RulesVersion rises after the manifest.Rule of any topic has changed, except by an erasure or an abort, which change the View.
func (c *Catalog) RulesVersion() uint64 { return c.rules.Load() }

// remove deletes a topic with its consumers; mu is held.
func (c *Catalog) remove(s *slot) {
	c.journal.note(s)
	c.rules.Add(1)
	t := &s.staged
	delete(c.slots, t.Name)
	c.laterSlots -= min(partitionOf(t.Name), 1)
	delete(c.byID, t.ID)
	for _, id := range t.FormerIDs() {
		delete(c.successors, id)
	}
	delete(c.withOpenByID, t.ID)
	delete(c.waitedAt, t.ID)
	delete(c.largestParts, t.Name) // partition 0 has the bare name, and all partitions go together
	if t.HasKeys() {
		delete(c.Keys.topicIDs, t.ID)
		wait.Wake(c.Keys.tails.work)
	}
	c.names.Delete(t.Name)
	c.floors.Move(t.FloorKey(), machine.FloorKey{})
	c.Consumers.dropConsumers(t.Name)
	c.readerWaits.wake(t.Name)
	s.grew.Fire()
}

// Wake wakes the readers of the topics whose records the log has just published. It must follow each Stage, even if the log
// has failed, since readers may be waiting for it.
func (c *Catalog) Wake() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.wake()
}

func (c *Catalog) wake() {
	c.published = c.staged
	if c.isOutrun {
		c.isOutrun = false
		c.changed.Fire()
	}
	c.nextID = c.summary.NextID
	for i := range c.written {
		c.publish(c.written[i].slot)
	}
	c.written = c.written[:0]
	for _, s := range c.created {
		c.publish(s)
	}
	c.created = nil
}

// publish shows the staged records of a topic, and wakes its readers; mu is held.
func (c *Catalog) publish(s *slot) {
	s.write = 0
	c.journal.note(s) // a loop that has read the row of Stage may have seen the topic without these records
	c.Consumers.watches.noteRow(s.staged.Name)
	c.readerWaits.wake(s.staged.Name)
	s.grew.Fire()
}

// showChanges updates the counter that Changes returns. Call it once the topics and consumers reflect all counted
// changes; mu is held.
func (c *Catalog) showChanges() {
	if c.changes != c.summary.Changes {
		c.changes = c.summary.Changes
		c.changed.Fire()
	}
}

// wakeAll makes every waiting reader check again; mu is held.
func (c *Catalog) wakeAll() {
	for _, s := range c.slots {
		s.grew.Fire()
	}
	c.readerWaits.wakeAll()
	c.changed.Fire()
}
