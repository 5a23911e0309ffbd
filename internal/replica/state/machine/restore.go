package machine

import (
	"slices"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
)

// IsRestoring reports whether the link belongs to an unfinished logd topic restore that covers the named topic or partition.
// The topic may be the one that is about to be replaced, missing, or partly copied, so no client may use it.
func (l *Link) IsRestoring(name string) bool {
	return l.IsRestore && l.State == entry.Follow && l.Patterns.Match(name)
}

// IsRestoring reports whether any of the links is restoring the named topic or partition.
func IsRestoring(links []Link, name string) bool {
	for i := range links {
		if links[i].IsRestoring(name) {
			return true
		}
	}
	return false
}

// passesFence reports whether a transaction may use the named partition although its topic is being restored. That is so if it
// has open records in that topic. The restore waits for those before it saves the topic, so the two would otherwise wait for each
// other. No other transaction can get such records, so nothing is written once the restore has found none (U4).
func (s *topics) passesFence(name record.Transaction, partition string) bool {
	if s.Format < entry.Format6 || !IsRestoring(s.links, partition) {
		return false
	}
	return slices.ContainsFunc(s.ownPartitionsOf(name), func(id uint64) bool {
		return record.BaseTopic(s.byID.Get(id).Name) == record.BaseTopic(partition)
	})
}

// IsPartlyRestored reports whether t is what an unfinished restore has copied so far. links must be of the same moment as t.
// A backup leaves such a topic out, since it would later pass for the whole.
func (t *Topic) IsPartlyRestored(links []Link) bool {
	return t.IsCopy() && links[t.Origin.Link].IsRestore
}

// changeRestore is changeLink for the link of a restore. Such a link begins once, and ends once.
func (m *Machine) changeRestore(old Link, link int, c *entry.MirrorChange, result *Result) Verdict {
	s := m.topics
	name := c.Patterns[0]
	switch isNew := old.State == 0; {
	case isNew && c.Op != entry.Follow:
		return NotFollowing
	case isNew:
		if v := s.judgeRestore(name, c.Restore.LastErasure); v != Accepted {
			return v
		}
	case !old.IsRestore || !slices.Equal(c.Patterns, old.Patterns):
		return Conflict
	case old.State == c.Op:
		return Accepted
	case old.State != entry.Follow:
		// An abort after the promotion would delete acknowledged records. A promotion after the abort would report a success.
		return NotFollowing
	case c.Op == entry.Clear:
		return m.clearForRestore(&old, c.Restore, result)
	case c.Op == entry.Abort:
		m.abortRestore(link, c.Restore.Time, result)
		return Accepted
	}
	return m.changeLink(old, link, c, result)
}

// judgeRestore returns Accepted if a restore of the topic may begin.
func (s *topics) judgeRestore(name string, lastErasure int64) Verdict {
	for _, covered := range entry.WithLetters(name) {
		// Two links would mix their copies in one topic, or one would keep refusing clients after the other has ended.
		if v := s.checkWritable(covered); v != Accepted {
			return v
		}
	}
	if s.erased.last(name) != lastErasure {
		// The operator has listed the erasures before this one, whose records would return.
		return Stale
	}
	return Accepted
}

// clearForRestore deletes a topic that the link covers. A topic that is gone counts as deleted, so the entry may be repeated.
func (m *Machine) clearForRestore(l *Link, c entry.RestoreChange, result *Result) Verdict {
	t := m.topics.byID.Get(c.TopicID)
	switch {
	case t == nil:
		return Accepted
	case !l.Patterns.Match(t.Name) || isPartition(t.Name):
		return Conflict
	}
	return m.deleteTopic(&entry.TopicChange{Op: entry.Delete, Name: t.Name, ID: t.ID, Time: c.Time}, result)
}

// abortRestore deletes the copies and ends the link. With two entries, a command that still runs could copy more in between.
// The copies have only restored records (see bind), so even an append-only one may go.
func (m *Machine) abortRestore(link int, now int64, result *Result) {
	s := m.topics
	for _, name := range entry.WithLetters(s.links[link].Patterns[0]) {
		if t := s.byName(name); t != nil && t.isCopyOf(link, t.Origin.ID) {
			m.removeTopic(&entry.TopicChange{Op: entry.Delete, Name: name, Time: now}, result)
		}
	}
	l := s.links[link]
	l.State = entry.Abort
	s.setLink(link, l)
	s.Changes++
}
