package machine

import (
	"fmt"
	"slices"
	"strings"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
)

// A lost entry may have created a topic, so the ids of later ones are unknown. They get ids from provisionalIDs on, until
// the offset index shows their own.
const provisionalIDs = 1 << 63

func (s *Salvage) useProvisionalIDs() {
	if all := s.m.topics; s.HasLostChanges && all != nil && all.NextID < provisionalIDs {
		s.nextID += all.NextID
		all.NextID = provisionalIDs
	}
}

// replaceProvisionalIDs gives unused ids to the topics that never got a record.
func (s *Salvage) replaceProvisionalIDs() {
	s.useProvisionalIDs()
	all := s.m.topics
	if all.NextID < provisionalIDs {
		return
	}
	all.NextID = s.nextID + all.NextID - provisionalIDs
	for _, t := range slices.Collect(s.m.Topics()) {
		if t.ID >= provisionalIDs {
			all.remove(&t)
			t.ID = all.NextID
			all.NextID++
			all.index(all.byID.Insert(t))
		}
	}
}

// topicWithID returns the topic for which the offset index has a batch. It creates the topic if necessary.
func (s *Salvage) topicWithID(id uint64) *Topic {
	all := s.m.topics
	if t := all.byID.Get(id); t != nil {
		return t
	}
	t := Topic{Name: s.names[id]}
	if isPartition(t.Name) {
		s.needTopic(t.Name)
	}
	// All rows of a topic keep the same settings, or a later entry would miss some of them.
	var shared *record.TopicConfig
	if rows := all.rowsOf(record.BaseTopic(t.Name)); len(rows) > 1 {
		shared = new(rows[0].Config)
	}
	switch namesake := all.byName(t.Name); {
	case t.Name == "":
		s.unnamed[id] = true
		t.Name = fmt.Sprintf("recovered-%d", id)
		for all.byName(t.Name) != nil {
			t.Name += "x"
		}
	case namesake == nil:
	case namesake.ID >= provisionalIDs:
		t = *namesake
		all.remove(&t)
	default: // a name gets a new id only after its topic was deleted
		// Other partitions stay, since their offsets are not needed. An operator can trim them, but could not bring them back.
		all.removeConsumers(slices.Collect(all.consumersOf(t.Name)), new(Result))
		s.m.abortAllIn(namesake.ID)
		all.remove(namesake)
		if all.Format >= entry.FormatTables {
			all.packs.RequestPurge(s.m.Applied, s.m.Next)
		}
	}
	t.ID = id
	if all.NextID >= provisionalIDs {
		s.nextID = max(s.nextID, id) + 1
	}
	all.NextID = max(all.NextID, id+1)
	all.Changes++
	all.index(all.byID.Insert(t))
	if shared != nil {
		s.Configure(id, *shared)
	}
	return all.byID.Get(id)
}

// resolve takes the name and the optional id by which a control entry refers to a topic, and returns the id to check.
func (s *Salvage) resolve(name string, id uint64) uint64 {
	if t := s.m.topics.byName(name); t != nil && t.ID < provisionalIDs {
		return id
	}
	if s.unnamed[id] && s.names[id] == "" {
		s.names[id] = name
	}
	return 0
}

// needTopic creates a topic that an entry shows to exist. A partition proves those before it too.
func (s *Salvage) needTopic(name string) {
	all := s.m.topics
	if !s.HasLostChanges || all.byName(name) != nil {
		return
	}
	s.needFormat(entry.NameFormat(name))
	s.useProvisionalIDs()
	if strings.HasSuffix(name, record.DeadSuffix) {
		s.m.createRows(all.missingLetterRows(name), 0, 0)
		return
	}
	base, partition, _ := record.SplitPartition(name)
	if first := all.byName(base); first != nil { // an append-only topic cannot have grown
		s.Configure(first.ID, first.Config.With(record.TopicConfig{}, record.SetsAppendOnly))
	}
	s.m.createRows(all.missingRows(base, partition+1), 0, 0)
	all.raiseCount(base, partition+1)
}

// needKeys gives keys to a topic that an entry shows to have them.
func (s *Salvage) needKeys(id uint64, mode record.KeyMode) {
	if t, ok := s.m.TopicByID(id); ok && !t.HasKeys() {
		s.Upgrade()
		t.Config.Keys = mode
		for _, row := range s.m.topics.rowsOf(record.BaseTopic(t.Name)) {
			s.Configure(row.ID, t.Config)
		}
	}
}

// inferAppendOnly sets or clears the property as an accepted part at an offset shows it, since a lost entry may have changed it.
// t is a row from Edit.
func (s *Salvage) inferAppendOnly(t *Topic, hasWriter bool, first record.Offset) {
	if !s.HasLostChanges || t.Config.AppendOnly == hasWriter {
		return
	}
	c := t.Config
	c.AppendOnly = hasWriter
	s.m.setConfig(t, c)
	if hasWriter {
		t.AppendOnlyFrom = first
	}
}

func (s *Salvage) changeTopic(c *entry.TopicChange) {
	if c.Op != entry.Create {
		c.ID = s.resolve(c.Name, c.ID)
	}
	if c.Op == entry.Update {
		s.needTopic(c.Name)
		c.IsDerived = c.IsDerived && !s.HasLostChanges // it may rest on a lost change
	}
	if t := s.m.topics.byName(c.Name); t != nil && c.Op == entry.Trim {
		c.First = min(c.First, t.Next)
	}
	s.m.changeTopic(c, new(Result))
}

// Configure replaces the settings of an existing row.
func (s *Salvage) Configure(id uint64, c record.TopicConfig) {
	s.m.setConfig(s.m.topics.byID.Edit(id), c)
}

// AllowHoles notes that a lost swap may have compacted the topics with keys.
func (s *Salvage) AllowHoles() {
	for _, t := range slices.Collect(s.m.Topics()) {
		if t.HasKeys() {
			s.m.topics.byID.Edit(t.ID).Keys.Through = t.Next
		}
	}
}
