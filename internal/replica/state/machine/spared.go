package machine

import (
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/replica/state/kafkaconf"
	"github.com/logd-io/logd/internal/wire/record"
)

// This file says which jobs a topic's retention spares. Before format 6, only keep_unfinished spares any.
//
//	the topic has            unfinished jobs   dead jobs
//	keep_unfinished          stay              stay
//	the cluster's limits     stay              stay
//	a copy of that age       stay              stay
//	its own age              go                stay
//	its own size             go                go

// KeepsUnfinished reports whether the topic has limits that must pass over its unfinished jobs.
func (t *Topic) KeepsUnfinished() bool {
	hasJobs := t.HasQueues || t.Origin.AwaitsQueues || t.Unclaimed.To > 0
	return t.Config.KeepUnfinished || hasJobs && t.hasOnlyClustersAge()
}

// hasOnlyClustersAge reports whether the topic has the cluster's limits, or a copy of that age which its owner has not asked for.
func (t *Topic) hasOnlyClustersAge() bool {
	return !t.Config.KeepUnfinished && (t.InheritsAge || !t.Config.HasOwnRetention())
}

// SparesJobs reports whether the floors of ages pass the topic by, so that entry.Keep must raise its floor.
func (t *Topic) SparesJobs() bool {
	return t.KeepsUnfinished() || t.HasDeadJobs && t.Config.RetainAge > 0 || t.HasPins() || t.IsFull
}

// ExpiresJobs reports whether an entry.RaiseFloor ends the unfinished jobs that it passes. The jobs of a copy end with those
// of its source.
func (t *Topic) ExpiresJobs() bool {
	return t.Config.RetainAge > 0 && !t.Config.KeepUnfinished && !t.InheritsAge && !t.IsCopy()
}

// CutsJobs reports whether the topic's own size deletes jobs of every kind, pinned ones too.
func (t *Topic) CutsJobs() bool {
	return t.Config.RetainSize > 0 && !t.Config.KeepUnfinished && !t.Pins.IsFilling
}

// expireJobs ends the jobs in [from, to) that are neither leased nor dead. It returns false if the entry's budget has left
// some.
func (m *Machine) expireJobs(t *Topic, from, to record.Offset, result *Result) bool {
	for _, name := range m.topics.queues.of(t.Name) {
		c := m.topics.consumers.Edit(name)
		m.noteLoss(c, c.Jobs.Expire(from, to, rowBudget-m.rowsChanged))
		result.touch(c)
	}
	return m.rowsChanged < rowBudget
}

// touchQueues asks noteQueues to look at a topic. Changing its row at once would outdate the pointers that callers hold.
func (s *topics) touchQueues(topic string) {
	if n := len(s.unnoted); s.Format >= entry.Format6 && (n == 0 || s.unnoted[n-1] != topic) {
		s.unnoted = append(s.unnoted, topic)
	}
}

// touchRows is touchQueues for all partitions of a topic.
func (s *topics) touchRows(base string) {
	for _, t := range s.rowsOf(base) {
		s.touchQueues(t.Name)
	}
}

func (s *topics) touchAllQueues() {
	for _, name := range s.queues {
		s.touchQueues(name.Topic)
	}
}

// noteQueues brings HasQueues, HasDeadJobs, Unclaimed and InheritsAge up to date, at the end of an entry or a checkpoint.
func (s *topics) noteQueues(result *Result) {
	for _, name := range s.unnoted {
		queues := s.queues.of(name)
		hasDead := false
		for _, q := range queues {
			hasDead = hasDead || s.consumers.Get(q).Jobs.Summary().Counts[jobs.Dead] > 0
		}
		t := s.byName(name)
		if t == nil {
			continue
		}
		isClaimed := t.Unclaimed.To > 0 && (len(queues) > 0 || s.hasDeletedQueues(t))
		inheritsAge := s.inheritsAge(t)
		if t.HasQueues == (len(queues) > 0) && t.HasDeadJobs == hasDead && t.InheritsAge == inheritsAge && !isClaimed {
			continue
		}
		t = s.byID.Edit(t.ID)
		was := t.FloorKey()
		t.HasQueues = len(queues) > 0
		t.HasDeadJobs = hasDead
		t.InheritsAge = inheritsAge
		if isClaimed {
			t.Unclaimed = Unclaimed{}
		}
		t.Origin.AwaitsQueues = t.Origin.AwaitsQueues && !t.HasQueues
		s.reindex(t, was)
		result.TouchedTopics = append(result.TouchedTopics, t.ID)
	}
	s.unnoted = s.unnoted[:0]
}

func (s *topics) inheritsAge(t *Topic) bool {
	if t.Config.RetainAge == 0 {
		return false
	}
	first := s.byName(record.BaseTopic(t.Name))
	return first != nil && kafkaconf.Topic{Config: t.Config, Pairs: first.KafkaSettings}.InheritsAge()
}

// awaitQueues sets whether a copy keeps its records for the queues that its mirror has yet to bring. t is a row from Edit.
func (s *topics) awaitQueues(t *Topic, awaits bool) {
	defer s.reindex(t, t.FloorKey())
	t.Origin.AwaitsQueues = awaits && len(s.queues.of(t.Name)) == 0
}
