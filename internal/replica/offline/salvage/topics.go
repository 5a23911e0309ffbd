package salvage

import (
	"fmt"
	"slices"
	"strings"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
)

// A lost entry may have created a topic, so the ids of later ones are unknown. They get ids from provisionalIDs on, until
// the offset index shows their own.
const provisionalIDs = 1 << 63

func (s *State) useProvisionalIDs() {
	if next := s.m.Summary().NextID; s.HasLostChanges && s.m.HasTopics() && next < provisionalIDs {
		s.nextID += next
		s.edit.SetNextID(provisionalIDs)
	}
}

// replaceProvisionalIDs gives unused ids to the topics that never got a record.
func (s *State) replaceProvisionalIDs() {
	s.useProvisionalIDs()
	next := s.m.Summary().NextID
	if next < provisionalIDs {
		return
	}
	next = s.nextID + next - provisionalIDs
	for _, t := range slices.Collect(s.m.Topics()) {
		if t.ID >= provisionalIDs {
			s.edit.Renumber(t, next)
			next++
		}
	}
	s.edit.SetNextID(next)
}

// topicWithID returns the topic for which the offset index has a batch. It creates the topic if necessary.
func (s *State) topicWithID(id uint64) machine.Topic {
	if t, ok := s.m.TopicByID(id); ok {
		return t
	}
	name := s.names[id]
	if record.BaseTopic(name) != name {
		s.needTopic(name)
	}
	// All partitions of a topic keep the same settings, or a later entry would miss some of them.
	var shared *record.TopicConfig
	if rows := s.m.RowNames(record.BaseTopic(name)); len(rows) > 1 {
		first, _ := s.m.Topic(rows[0])
		shared = &first.Config
	}
	switch namesake, exists := s.m.Topic(name); {
	case name == "":
		s.unnamed[id] = true
		s.edit.Insert(machine.Topic{ID: id, Name: s.makeUpName(id)})
	case !exists:
		s.edit.Insert(machine.Topic{ID: id, Name: name})
	case namesake.ID >= provisionalIDs:
		s.edit.Renumber(namesake, id)
	default: // a name gets a new id only after its topic was deleted
		// Other partitions stay, since their offsets are not needed. An operator can trim them, but could not bring them back.
		s.edit.Delete(namesake)
		s.edit.Insert(machine.Topic{ID: id, Name: name})
	}
	next := s.m.Summary().NextID
	if next >= provisionalIDs {
		s.nextID = max(s.nextID, id) + 1
	}
	s.edit.SetNextID(max(next, id+1))
	if shared != nil {
		s.Configure(id, *shared)
	}
	t, _ := s.m.TopicByID(id)
	return t
}

func (s *State) makeUpName(id uint64) string {
	for name := fmt.Sprintf("recovered-%d", id); ; name += "x" {
		if _, isTaken := s.m.Topic(name); !isTaken {
			return name
		}
	}
}

// resolve takes the name and the optional id by which a control entry refers to a topic, and returns the id to check.
func (s *State) resolve(name string, id uint64) uint64 {
	if t, ok := s.m.Topic(name); ok && t.ID < provisionalIDs {
		return id
	}
	if s.unnamed[id] && s.names[id] == "" {
		s.names[id] = name
	}
	return 0
}

// needTopic creates a topic that an entry shows to exist. A partition proves those before it too.
func (s *State) needTopic(name string) {
	if _, exists := s.m.Topic(name); exists || !s.HasLostChanges {
		return
	}
	s.needFormat(entry.NameFormat(name))
	s.useProvisionalIDs()
	if first, ok := s.m.Topic(record.BaseTopic(name)); ok && !strings.HasSuffix(name, record.DeadSuffix) {
		s.Configure(first.ID, first.Config.With(record.TopicConfig{}, record.SetsAppendOnly)) // an append-only topic cannot have grown
	}
	s.edit.Create(name)
}

// needKeys gives keys to a topic that an entry shows to have them.
func (s *State) needKeys(id uint64, mode record.KeyMode) {
	if t, ok := s.m.TopicByID(id); ok && !t.HasKeys() {
		s.needFormat(entry.FormatTables)
		t.Config.Keys = mode
		for _, name := range s.m.RowNames(record.BaseTopic(t.Name)) {
			row, _ := s.m.Topic(name)
			s.Configure(row.ID, t.Config)
		}
	}
}

// inferAppendOnly sets or clears the property as an accepted part at an offset shows it, since a lost entry may have changed it.
// t is from Editor.Topic.
func (s *State) inferAppendOnly(t *machine.Topic, hasWriter bool, first record.Offset) {
	if !s.HasLostChanges || t.Config.AppendOnly == hasWriter {
		return
	}
	c := t.Config
	c.AppendOnly = hasWriter
	s.Configure(t.ID, c)
	if hasWriter {
		t.AppendOnlyFrom = first
	}
}

func (s *State) changeTopic(c *entry.TopicChange) {
	if c.Op != entry.Create {
		c.ID = s.resolve(c.Name, c.ID)
	}
	if c.Op == entry.Update {
		s.needTopic(c.Name)
		c.IsDerived = c.IsDerived && !s.HasLostChanges // it may rest on a lost change
	}
	if t, ok := s.m.Topic(c.Name); ok && c.Op == entry.Trim {
		c.First = min(c.First, t.Next)
	}
	if c.Checked != nil && s.HasLostChanges {
		c.Checked.Stamp = 0 // the trim applies although a lost entry may have changed the stamp
	}
	s.change(entry.Control{Topic: c})
}

// Configure replaces the settings of an existing row.
func (s *State) Configure(id uint64, c record.TopicConfig) { s.edit.Configure(id, c) }

// AllowHoles notes that a lost swap may have compacted the topics with keys.
func (s *State) AllowHoles() {
	for _, t := range slices.Collect(s.m.Topics()) {
		if t.HasKeys() {
			s.edit.Topic(t.ID).Keys.Through = t.Next
		}
	}
}
