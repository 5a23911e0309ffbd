package machine

import (
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
)

// After a lost entry, a group's members are unknown. In doubt a cursor stays behind, which repeats records and skips none.
// The new cluster begins without members.

// changeGroup follows a group's generations also where a change builds on a lost one.
func (s *Salvage) changeGroup(c *entry.GroupChange) {
	if s.HasLostChanges {
		c.Version = s.m.topics.groups.get(c.Name, 0).Version
		c.Assign = nil // it may name a member whose entry is lost
	}
	s.m.changeGroup(c, new(Result))
}

func (s *Salvage) deleteGroup(d *entry.GroupDeletion) {
	if d.IdleBefore == 0 || d.IdleBefore == entry.AnyIdleTime { // a lost commit may have prevented an expiry
		s.m.topics.deleteGroup(d, new(Result))
	}
}

// applyCommit carries out a commit, which may be nil.
func (s *Salvage) applyCommit(c *entry.GroupCommit) {
	if c == nil {
		return
	}
	tables := s.m.topics
	judge := s.m.commitJudge(c)
	mayBeCurrent := s.HasLostChanges && c.Generation >= int64(tables.groups.get(c.Group, 0).Generation)
	for _, o := range c.Offsets {
		name := record.Consumer{Topic: o.Topic, Name: c.Group}
		before := s.m.Consumer(name)
		mayHaveRewound := s.HasLostChanges && before != nil && o.Offset < int64(before.Next)
		t := tables.byName(o.Topic)
		mayHaveCounted := mayBeCurrent || mayHaveRewound
		if t == nil || judge(t) != Accepted && !mayHaveCounted {
			continue
		}
		o.Offset = min(o.Offset, int64(t.Next)) // the newest records may be lost
		if before != nil && o.FreeEpoch != 0 {
			o.FreeEpoch = before.Epoch // the original epochs are unknown
		}
		s.m.commitOffset(t, c, &o, new(Result))
		if after := s.m.Consumer(name); after != nil && (before == nil || before.Epoch != after.Epoch) {
			s.lacksEpoch[name] = true
			if before != nil {
				s.retired[retiredEpoch{name, before.Epoch >> 32}] = true
			}
		}
	}
}

// allowRewind lets a native rewind count, although the entry may be lost in which the last member has left the cursor's group.
func (s *Salvage) allowRewind(change *entry.ConsumerChange) {
	tables := s.m.topics
	if !s.HasLostChanges || change.Op != entry.Rewind {
		return
	}
	if c := tables.consumers.Get(change.Consumer); c != nil && change.Next < c.Next {
		tables.setCommitted(tables.consumers.Edit(c.Consumer), c.Committed.Moved())
	}
}
