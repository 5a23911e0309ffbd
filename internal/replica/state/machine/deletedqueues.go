package machine

import (
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
)

// A worker's first call creates its queue, at the topic's lowest offset. After a deletion, that would run all retained jobs
// again. So the topic remembers the name, and the leader then creates that queue only if a call asks for it (Q14).
//
// The name stays even then. Otherwise a creation in one partition would let workers create the queue in the others.

// noteDeletion follows the deletion of a cursor or a queue.
func (s *topics) noteDeletion(c record.Consumer, result *Result) {
	if c.Queue {
		s.noteDeletedQueues(c.Topic, c.Name)
		result.TouchedTopics = append(result.TouchedTopics, s.ids[record.BaseTopic(c.Topic)])
	}
}

// noteDeletedQueues adds names to the deleted queues of a partition's topic.
func (s *topics) noteDeletedQueues(partition string, names ...string) {
	first := s.byName(record.BaseTopic(partition))
	if s.Format < entry.Format6 || first == nil || len(names) == 0 {
		return
	}
	first = s.byID.Edit(first.ID)
	for _, name := range names {
		first.DeletedQueues = first.DeletedQueues.With(name)
	}
	s.Changes++
	s.touchRows(first.Name)
}
