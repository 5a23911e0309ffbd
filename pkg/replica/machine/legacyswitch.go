package machine

import (
	"fmt"

	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/entry"
	"github.com/logd-io/logd/pkg/replica/requestid"
)

// This file has the switches from formats 1 and 2, and refuses the entries that must not precede them.

// errNoTopics refuses an entry that no leader writes before it has enabled topics.
var errNoTopics = fmt.Errorf("%w: topics are not enabled", entry.ErrMalformed)

// errNoTables refuses an entry that no leader writes before the switch to format 3.
var errNoTables = fmt.Errorf("%w: the cluster has not switched to format 3", entry.ErrMalformed)

// checkBatchFormat returns an error if the cluster's format has no such batch.
func (m *Machine) checkBatchFormat(b *entry.Batch) error {
	switch {
	case m.Format() < entry.FormatTables && b.NeedsTables():
		return errNoTables
	case m.topics == nil && !b.Legacy:
		return errNoTopics
	}
	return nil
}

// checkControlFormat returns an error if the cluster's format has no such control entry.
func (m *Machine) checkControlFormat(c *entry.Control) error {
	switch {
	case m.topics == nil && needsTopics(c):
		return errNoTopics
	case m.Format() < entry.FormatTables && c.NeedsTables():
		return errNoTables
	}
	return nil
}

// needsTopics reports whether c is of a kind that format 2 has added.
func needsTopics(c *entry.Control) bool {
	return c.Topic != nil || c.Floors != nil || c.Consumer != nil || c.Mirror != nil
}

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
