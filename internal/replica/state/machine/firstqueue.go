package machine

import (
	"slices"
	"time"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/wire/record"
)

// A record with a due time is a job, even if no worker has created its queue yet. So from format 6 on, the cluster's limits treat
// its topic as if that queue existed, and had delivered nothing from that record on. Once a queue of the topic has been
// deleted, no first one is to come.

// AwaitsFirstQueue reports whether the topic spares jobs only for a queue that it has yet to get.
func (t *Topic) AwaitsFirstQueue() bool {
	return t.Unclaimed.To > 0 && !t.Origin.AwaitsQueues && t.hasOnlyClustersAge()
}

// WithFirstQueue returns the jobs of the topic's queues, or those that its first one is to get. lowest is the offset at its floor.
func (t *Topic) WithFirstQueue(queues jobs.Tables, lowest record.Offset) jobs.Tables {
	switch {
	case len(queues) > 0 || !t.AwaitsFirstQueue():
		return queues
	case t.Unclaimed.To <= lowest: // a trim or a limit of its own has deleted them
		return jobs.Tables{jobs.New(t.Next)}
	}
	return jobs.Tables{jobs.New(max(t.Unclaimed.From, lowest))}
}

// EndsWithSchedule reports whether some record was not yet due when the topic got its last one. Before format 6, nothing else
// tells that its records are jobs.
func (t *Topic) EndsWithSchedule() bool {
	due, _ := t.LastDue.Split()
	return due > 0 && t.HasRecords() && due.Time().After(time.Unix(0, t.LastWrite))
}

// noteScheduled follows the append of scheduled records, from an offset to the end of t. The caller reindexes t.
func (s *topics) noteScheduled(t *Topic, from record.Offset) {
	if s.Format < entry.Format6 || t.HasQueues || s.hasDeletedQueues(t) {
		return
	}
	if t.Unclaimed.To == 0 {
		t.Unclaimed.From = from
	}
	t.Unclaimed.To = t.Next
}

func (s *topics) hasDeletedQueues(t *Topic) bool {
	first := s.byName(record.BaseTopic(t.Name))
	return first != nil && first.DeletedQueues != ""
}

// adoptUnclaimed follows the switch to format 6, which an import makes too.
func (s *topics) adoptUnclaimed(result *Result) {
	// Edit may change the tree, which must not happen during an iteration.
	for _, t := range slices.Collect(s.byID.All) {
		if !t.EndsWithSchedule() || len(s.queues.of(t.Name)) > 0 {
			continue
		}
		t = s.byID.Edit(t.ID)
		was := t.FloorKey()
		s.noteScheduled(t, 0)
		s.reindex(t, was)
		result.TouchedTopics = append(result.TouchedTopics, t.ID)
	}
}
