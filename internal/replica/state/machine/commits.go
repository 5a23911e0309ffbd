package machine

import (
	"math"
	"slices"
	"sync"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
)

// This file has the rules for the cursors that hold a Kafka group's committed offsets.

// decideCommit returns a verdict for each offset of a commit, and carries them out.
func (m *Machine) decideCommit(c *entry.GroupCommit, result *Result) Outcome {
	judge := m.commitJudge(c)
	verdicts := make([]Verdict, len(c.Offsets))
	for i := range c.Offsets {
		t := m.topics.byName(c.Offsets[i].Topic)
		if t == nil {
			verdicts[i] = NotFound
			continue
		}
		verdicts[i] = judge(t)
		if verdicts[i] == Accepted {
			verdicts[i] = m.commitOffset(t, c, &c.Offsets[i], result)
		}
	}
	if slices.Contains(verdicts, Accepted) {
		m.topics.groups.noteCommit(c.Group, c.Creator, c.Time, result)
	}
	return Outcome{Marks: verdicts}
}

// noteCommit makes a group active at a time, and gives it a row if it has none.
func (gs *groups) noteCommit(name string, creator uint64, now int64, result *Result) {
	g := gs.get(name, creator)
	g.ActiveAt = max(g.ActiveAt, now)
	gs.put(g, result)
}

// commitJudge returns the function that decides whether the client may commit for a partition. Its verdict Stale is about
// the epoch of a member of an entry.ConsumerGroup.
func (m *Machine) commitJudge(c *entry.GroupCommit) func(*Topic) Verdict {
	gs := m.topics.groups
	v := gs.judgeCommitter(c)
	k := gs.members.Get(memberKey{c.Group, c.Member})
	if v != Accepted || k == nil || gs.get(c.Group, 0).Type != entry.ConsumerGroup {
		return func(*Topic) Verdict { return v }
	}
	holdsDeleted := sync.OnceValue(func() bool { return m.lacksTopicOf(k.Held()) })
	return func(t *Topic) Verdict {
		p, isHeld := m.topics.findHeld(&k.Ownership, t.Name)
		switch {
		case k.IsAway || c.Generation > int64(k.Epoch):
			return Stale
		case isHeld && c.Generation >= int64(p.Since):
			// A heartbeat may have overtaken the commit, but the partition has had no other owner since (KF6).
			return Accepted
		case c.Generation < int64(k.Epoch):
			return Stale
		case holdsDeleted():
			// A commit has only the topic's name. An offset of the deleted topic would skip records of a recreated one.
			return NotFound
		}
		return Accepted // as in Kafka, a current member may commit for any partition
	}
}

// findHeld returns the partition with a stored name, if a member holds it.
func (s *topics) findHeld(o *entry.Ownership, row string) (entry.Partition, bool) {
	base, index, _ := record.SplitPartition(row)
	first := s.byName(base)
	if first == nil {
		return entry.Partition{}, false
	}
	wanted := entry.Partition{Topic: first.ID, Index: uint32(index)}
	if p, ok := o.Assigned.Find(wanted); ok {
		return p, true
	}
	return o.Revoking.Find(wanted)
}

func (m *Machine) lacksTopicOf(partitions entry.Partitions) bool {
	for id := range partitions.ByTopic() {
		if _, exists := m.TopicByID(id); !exists {
			return true
		}
	}
	return false
}

// judgeCommitter decides whether a client may commit for its group. On the leader alone, the check could pass just before
// the entry of a new generation (KF6).
func (gs *groups) judgeCommitter(c *entry.GroupCommit) Verdict {
	g := gs.get(c.Group, c.Creator)
	if c.Generation < 0 && g.MemberCount == 0 {
		if !gs.canCharge(g.Creator, gs.growth(&g)) {
			return GroupsFull
		}
		return Accepted
	}
	switch v := gs.judgeMember(c); {
	case gs.byName.Get(c.Group) == nil:
		return OldGeneration // as in Kafka
	case v != Accepted:
		return v
	case g.Type == entry.ConsumerGroup:
		// Its members have their own epochs, which commitJudge compares.
	case c.Generation != int64(g.Generation):
		return OldGeneration
	case g.State == entry.GroupCompleting:
		// The member has no partitions yet. While the group prepares, it still has its old ones, and commits as it gives them up.
		return Rebalancing
	}
	return Accepted
}

func (gs *groups) judgeMember(c *entry.GroupCommit) Verdict {
	k := gs.members.Get(memberKey{c.Group, c.Member})
	if k != nil && (c.InstanceID == "" || c.InstanceID == k.InstanceID) {
		return Accepted
	}
	if c.InstanceID != "" {
		for other := range gs.membersOf(c.Group) {
			if other.InstanceID == c.InstanceID {
				return InstanceFenced
			}
		}
	}
	return UnknownMember
}

// commitOffset creates or moves one cursor, unless judgeOffset refuses that.
func (m *Machine) commitOffset(t *Topic, commit *entry.GroupCommit, o *entry.GroupOffset, result *Result) Verdict {
	v := m.topics.judgeOffset(t, commit, o)
	if v == Accepted {
		m.topics.transactions.supersede(record.Consumer{Topic: t.Name, Name: commit.Group}, m.Applied)
		m.setOffset(t, commit.Group, commit.Creator, o, result)
	}
	return v
}

// judgeOffset is judgeCursor for a client that the fence of a restore keeps out.
func (s *topics) judgeOffset(t *Topic, commit *entry.GroupCommit, o *entry.GroupOffset) Verdict {
	if IsRestoring(s.links, t.Name) {
		return Restoring
	}
	return s.judgeCursor(t, commit, o)
}

// judgeCursor returns Exists if the client may not adopt the cursor, Fenced if that has an exclusive owner, and StateFull if
// the metadata does not fit. It changes nothing.
func (s *topics) judgeCursor(t *Topic, commit *entry.GroupCommit, o *entry.GroupOffset) Verdict {
	name := record.Consumer{Topic: t.Name, Name: commit.Group}
	c := s.consumers.Get(name)
	switch {
	case t.IsCopy():
		return Mirrored
	case len(o.Metadata) > record.MaxCommitMetadata:
		return StateFull
	case c == nil && !s.groups.canCharge(commit.Creator, groupUsage{bytes: len(o.Metadata)}):
		return StateFull
	case c == nil:
		return s.checkSpace(usage{cursors: 1}, commit.Creator)
	case !c.Committed.IsCreator && !o.MayAdopt:
		return Exists
	case c.Term != 0 && c.Epoch != o.FreeEpoch:
		return Fenced
	case !s.groups.canCharge(c.Creator, groupUsage{bytes: len(o.Metadata) - len(c.Committed.Metadata)}):
		return StateFull
	}
	return Accepted
}

// setOffset creates or moves a group's cursor. It checks no limit.
func (m *Machine) setOffset(t *Topic, group string, creator uint64, o *entry.GroupOffset, result *Result) {
	s := m.topics
	to := entry.Progress{
		Consumer: record.Consumer{Topic: t.Name, Name: group},
		// Beyond the end, a native reader of the cursor would skip records that are yet to be appended.
		Next:      min(record.Offset(max(o.Offset, 0)), t.Next),
		Clean:     t.Keys.Clean,
		Committed: entry.Committed{IsCreator: true, IsLast: true, Metadata: o.Metadata},
	}
	if int64(to.Next) != o.Offset {
		to.Committed.Outside = o.Offset
	}
	c := s.consumers.Get(to.Consumer)
	if c == nil {
		result.touch(s.insertConsumer(&Consumer{Progress: to, Epoch: m.Hash, Creator: creator}))
		s.Changes++
		return
	}
	to.Committed.IsCreator = c.Committed.IsCreator
	// Idle consumers commit the same offsets every few seconds.
	if c.Next != to.Next || c.Committed != to.Committed {
		m.moveCommitted(&to, result)
	}
}

func (m *Machine) moveCommitted(to *entry.Progress, result *Result) {
	s := m.topics
	c := s.consumers.Edit(to.Consumer)
	next := s.byName(c.Topic).Gaps().Pass(to.Next) // Kafka's tools would show the gap as lag
	isRewind := next < c.Next
	if isRewind {
		c.Clean = to.Clean
		s.Changes++
	}
	if isRewind || c.Term != 0 {
		// In the old epoch, a native commit in flight would undo the rewind, and a former owner could return (D4).
		c.Epoch = m.Hash
		c.Term = 0
	}
	c.Next = next
	s.setCommitted(c, to.Committed)
	result.touch(c)
}

// setCommitted changes a row that is being edited, and counts its metadata.
func (s *topics) setCommitted(c *Consumer, k entry.Committed) {
	s.chargeMetadata(c, len(k.Metadata)-len(c.Committed.Metadata))
	c.Committed = k
}

func (s *topics) chargeMetadata(c *Consumer, bytes int) {
	if bytes != 0 {
		s.groups.charge(c.Creator, groupUsage{bytes: bytes})
	}
}

// isUsedByGroup reports whether native calls must not change c. Its group's members would not notice, and would undo the change.
func (s *topics) isUsedByGroup(c *Consumer) bool {
	return c.Committed.IsLast && s.groups.get(c.Name, 0).MemberCount > 0
}

// deleteGroup returns the verdict on a deletion, and carries it out.
func (s *topics) deleteGroup(d *entry.GroupDeletion, result *Result) Verdict {
	g := s.groups.get(d.Name, 0)
	isExpiry := d.IdleBefore != 0
	switch {
	case g.MemberCount > 0 && (d.WithGroup || isExpiry):
		return GroupNotEmpty
	case g.Version != d.Version:
		// The leader has checked other members' subscriptions.
		return Stale
	case isExpiry && (g.ActiveAt == 0 || g.ActiveAt >= d.IdleBefore):
		// A commit or a promotion has come between the leader's check and this entry.
		return Stale
	case isExpiry && d.IdleBefore != entry.AnyIdleTime && len(s.transactions.enrolments.pendingFor(d.Name, "")) > 0:
		return Stale
	case s.Format >= entry.Format5 && s.namesNativeCursor(d):
		// A native call has come between the leader's check and this entry. Format 4 spares only the partitions that it has changed.
		return Stale
	}
	for _, topic := range d.Topics {
		if t := s.byName(topic); t != nil && t.IsCopy() {
			return Mirrored
		}
	}
	for _, topic := range d.Topics {
		s.transactions.supersede(record.Consumer{Topic: topic, Name: d.Name}, math.MaxUint64)
		c := s.consumers.Get(record.Consumer{Topic: topic, Name: d.Name})
		if c != nil && (!isExpiry || c.Committed.CanExpire()) {
			s.removeConsumers([]*Consumer{c}, result)
			s.Changes++
		}
	}
	if d.WithGroup {
		s.transactions.unenrol(s.transactions.enrolments.pendingFor(d.Name, "")...)
		s.groups.remove(d.Name, result)
	}
	return Accepted
}

// namesNativeCursor reports whether a deletion names a topic in which a native call has created the group's cursor, or has
// moved it last, in any partition.
func (s *topics) namesNativeCursor(d *entry.GroupDeletion) bool {
	isChecked := make(map[string]bool)
	for _, partition := range d.Topics {
		topic := record.BaseTopic(partition)
		if isChecked[topic] {
			continue
		}
		isChecked[topic] = true
		for _, t := range s.rowsOf(topic) {
			c := s.consumers.Get(record.Consumer{Topic: t.Name, Name: d.Name})
			if c != nil && !c.Committed.CanExpire() {
				return true
			}
		}
	}
	return false
}
