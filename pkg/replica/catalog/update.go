package catalog

import (
	"cmp"

	"github.com/logd-io/logd/pkg/commitlog"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/entry"
	"github.com/logd-io/logd/pkg/replica/machine"
)

// Update describes the effect of some entries on the topics.
type Update struct {
	Accepted []commitlog.Applied
	Names    []string // the topics that control entries named
	Floors   bool     // any topic may have changed, as when floors rise
}

// Add notes a control entry.
func (u *Update) Add(c entry.Control) {
	if c.Topic != nil {
		u.Names = append(u.Names, c.Topic.Name)
	}
	if c.Consumer != nil && c.Consumer.Queue {
		u.Names = append(u.Names, c.Consumer.Topic+record.DeadSuffix)
	}
	if m := c.Mirror; m != nil {
		for i := range m.Bindings {
			u.Names = append(u.Names, m.Bindings[i].Name)
		}
		for i := range m.Consumers {
			if m.Consumers[i].Queue {
				u.Names = append(u.Names, m.Consumers[i].Topic+record.DeadSuffix)
			}
		}
		u.Floors = u.Floors || m.Op == entry.Promote
	}
	u.Floors = u.Floors || c.Lowest > 0 || c.Floors != nil
}

// Load replaces all topics with those of m. The log's readable records must be exactly the records that m has accepted.
func (c *Catalog) Load(m *machine.Machine) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.wakeAll()
	clear(c.slots)
	c.holder = nil
	c.stage(m, Update{Floors: true})
	c.loadConsumers(m)
	c.showChanges()
	c.wake()
	c.version.Store(m.Applied)
}

// Stage copies the changed topics of m. Readers see their new records when the log publishes them.
func (c *Catalog) Stage(m *machine.Machine, u Update) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.isApplying = true
	c.stage(m, u)
}

func (c *Catalog) stage(m *machine.Machine, u Update) {
	if m.Summary().Changes != c.summary.Changes {
		c.fullestShare = m.FullestShare()
	}
	c.staged, c.summary, c.bytes, c.links = m.Next, m.Summary(), m.Bytes, m.Links()
	if !c.enabled.Swap(m.HasTopics()) {
		u.Floors = true // no topic has a slot yet
	}
	if !m.HasTopics() {
		return
	}
	recomputeHolder := u.Floors // whether c.holder has to be determined again
	for _, name := range u.Names {
		t, exists := m.Topic(name)
		if s := c.slots[name]; s != nil {
			recomputeHolder = recomputeHolder || s.staged.HasRecords()
			if s.staged.ID != t.ID {
				delete(c.slots, name)
				c.dropConsumers(name)
				s.grew.Fire()
			}
		}
		if exists {
			c.put(t)
		}
	}
	for i := range u.Accepted {
		if t, ok := m.TopicByID(u.Accepted[i].Link.Topic); ok {
			c.updateHolder(c.put(t))
		}
	}
	if u.Floors {
		for t := range m.Topics() {
			c.put(t)
		}
	}
	if recomputeHolder {
		c.holder = nil
		for _, s := range c.slots {
			c.updateHolder(s)
		}
	}
}

// put stages one topic and returns its slot; mu is held.
func (c *Catalog) put(t machine.Topic) *slot {
	s := c.slots[t.Name]
	if s == nil {
		s = new(slot)
		c.slots[t.Name] = s
	}
	if t.PositionAfter != s.staged.PositionAfter || t.Next != s.staged.Next {
		s.published = s.staged
		c.written = append(c.written, s)
	}
	s.staged = t
	return s
}

// updateHolder makes s the holder (see Holder) if its topic holds more disk space than the current holder's, or the
// same space with a higher retention age; mu is held.
func (c *Catalog) updateHolder(s *slot) {
	t := &s.staged
	if !t.HasRecords() {
		return
	}
	if c.holder != nil {
		h := &c.holder.staged
		if cmp.Or(cmp.Compare(t.Floor, h.Floor), cmp.Compare(h.Config.RetainAge, t.Config.RetainAge), cmp.Compare(t.ID, h.ID)) >= 0 {
			return
		}
	}
	c.holder = s
}

// Wake wakes the readers of the topics whose records the log has just published.
func (c *Catalog) Wake() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.wake()
}

func (c *Catalog) wake() {
	c.published, c.nextID = c.staged, c.summary.NextID
	for _, s := range c.written {
		s.grew.Fire()
	}
	c.written = c.written[:0]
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
	c.changed.Fire()
}
