package machine

import (
	"github.com/logd-io/logd/internal/replica/state/requestid"
	"github.com/logd-io/logd/internal/wire/record"
)

// This file has the switches from formats 1 and 2.

// wholeLog returns the default topic of a machine without topics.
func (m *Machine) wholeLog() Topic {
	return Topic{ID: record.DefaultTopicID, Name: record.DefaultTopic, Next: record.Offset(m.Next), PositionAfter: m.Next, Floor: m.Lowest, Bytes: m.Bytes}
}

// enableTopics turns the log into the default topic.
func (m *Machine) enableTopics() {
	s := newTopics()
	s.Summary = Summary{Split: m.Next, SplitBytes: m.Bytes, NextID: record.DefaultTopicID + 1}
	s.index(s.byID.Insert(m.wholeLog()))
	m.topics = s
}

// adoptRequestIDs gives the request ids from before the switch to format 3 the lifetime of new ones.
func (m *Machine) adoptRequestIDs(limit uint32) {
	m.recent.each(func(id record.Key, o requestid.Original) { m.topics.requestIDs.Add(requestid.Shared, id, o, limit) })
}

// adoptQueues is the queues' part of the switch to format 3.
func (s *topics) adoptQueues(result *Result) {
	for _, name := range s.queues {
		c := s.consumers.Edit(name)
		// This comes first, since startJobs clears Open, from which the window is computed.
		c.WindowEnd = min(c.OffsetAfterWindow(), s.byName(c.Topic).Next)
		s.startJobs(c)
		result.touch(c)
	}
}
