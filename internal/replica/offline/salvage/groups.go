package salvage

import (
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
)

// After a lost entry, a group's members are unknown. In doubt a cursor stays behind, which repeats records and skips none.
// The new cluster begins without members.

// changeGroup follows a group's generations also where a change builds on a lost one.
func (s *State) changeGroup(c *entry.GroupChange) {
	if s.HasLostChanges {
		g, _ := s.m.Group(c.Name)
		c.Version = g.Version
		c.Assign = nil // it may name a member whose entry is lost
	}
	s.change(entry.Control{Group: c})
}

func (s *State) deleteGroup(d *entry.GroupDeletion) {
	if d.IdleBefore == 0 || d.IdleBefore == entry.AnyIdleTime { // a lost commit may have prevented an expiry
		s.change(entry.Control{GroupDeletion: d})
	}
}

// applyCommit carries out a commit, which may be nil.
func (s *State) applyCommit(c *entry.GroupCommit) {
	if c == nil {
		return
	}
	judge := s.edit.JudgeCommit(c)
	g, _ := s.m.Group(c.Group)
	mayBeCurrent := s.HasLostChanges && c.Generation >= int64(g.Generation)
	for _, o := range c.Offsets {
		name := record.Consumer{Topic: o.Topic, Name: c.Group}
		before := s.m.Consumer(name)
		mayHaveRewound := s.HasLostChanges && before != nil && o.Offset < int64(before.Next)
		t, ok := s.m.Topic(o.Topic)
		mayHaveCounted := mayBeCurrent || mayHaveRewound
		if !ok || judge(&t) != machine.Accepted && !mayHaveCounted {
			continue
		}
		o.Offset = min(o.Offset, int64(t.Next)) // the newest records may be lost
		if before != nil && o.FreeEpoch != 0 {
			o.FreeEpoch = before.Epoch // the original epochs are unknown
		}
		s.edit.Commit(&t, c, o)
		if s.m.Consumer(name) != nil && s.noteEpoch(name, before) && before != nil {
			s.retire(before)
		}
	}
}

// allowRewind lets a native rewind count, although the entry may be lost in which the last member has left the cursor's group.
func (s *State) allowRewind(change *entry.ConsumerChange) {
	if !s.HasLostChanges || change.Op != entry.Rewind {
		return
	}
	if c := s.m.Consumer(change.Consumer); c != nil && change.Next < c.Next {
		s.edit.NoteMoved(c.Consumer)
	}
}
