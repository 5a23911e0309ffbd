package machine

import (
	"iter"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/wire/record"
)

// owner has a share of the job rows (Q5). It is a queue's creator, or the queue itself if an administrator, an import or a
// mirror has created it.
type owner struct {
	creator uint64
	queue   record.Consumer
}

func (c *Consumer) owner() owner {
	if c.Creator == 0 {
		return owner{queue: c.Consumer}
	}
	return owner{creator: c.Creator}
}

type holdings struct{ queues, rows int }

// Owners counts the job rows of each owner. It follows from the queues, so no checkpoint has it. The zero value is empty.
type Owners struct {
	byOwner    map[owner]*holdings
	readerRows int // in the queues with IsOfReader
}

// Replace counts a queue in place of its older state. Either may be nil.
func (o *Owners) Replace(old, queue *Consumer) {
	if queue != nil {
		o.add(queue, holdings{1, queue.JobRows})
	}
	if old != nil {
		o.add(old, holdings{-1, -old.JobRows})
	}
}

func (o *Owners) add(queue *Consumer, more holdings) {
	if o.byOwner == nil {
		o.byOwner = map[owner]*holdings{}
	}
	h := o.byOwner[queue.owner()]
	if h == nil {
		h = new(holdings)
		o.byOwner[queue.owner()] = h
	}
	h.queues += more.queues
	h.rows += more.rows
	if queue.IsOfReader {
		o.readerRows += more.rows
	}
	if h.queues == 0 {
		delete(o.byOwner, queue.owner())
	}
}

// Quota returns s.JobQuota with the share of c's owner. A cursor has none. The rows of readers' queues count only for such
// queues. Otherwise whoever may read a topic could take the rows that producers need.
func (o *Owners) Quota(s *Summary, c *Consumer) jobs.Quota {
	q := s.JobQuota()
	if c.Queue {
		q.Own = o.byOwner[c.owner()].rows
		q.Share = q.Extra / len(o.byOwner)
	}
	if !c.IsOfReader {
		q.Rows -= o.readerRows
	}
	return q
}

// JobQuota returns the number of job rows and its limit, without any owner's share.
func (s *Summary) JobQuota() jobs.Quota {
	q := jobs.Quota{Rows: s.JobRows, Limit: int(s.Limits.Jobs)}
	if s.Format >= entry.FormatExtended {
		// Shares within the limit would take rows from a cluster's only tenant.
		q.Extra = q.Limit / 4
	}
	return q
}

func (s *topics) quotaOf(c *Consumer) jobs.Quota { return s.owners.Quota(&s.Summary, c) }

// canSchedule reports whether the quota permits the scheduled jobs of the parts. total is the sum of their scheduledRows.
func (s *topics) canSchedule(parts []record.Part, total int) bool {
	if s.JobQuota().CanWait(total) {
		return true
	}
	ofOthers := total // without the rows for readers' queues
	for c, rows := range s.scheduledQueues(parts) {
		if c.IsOfReader {
			ofOthers -= rows
		}
	}
	added := map[owner]int{}
	for c, rows := range s.scheduledQueues(parts) {
		if s.mayLackRows(c) {
			continue
		}
		added[c.owner()] += rows
		own := added[c.owner()]
		q := s.quotaOf(c)
		if c.IsOfReader {
			q.Rows += total - own
		} else {
			q.Rows += ofOthers - own
		}
		if !q.CanWait(own) {
			return false
		}
	}
	return true
}

// scheduledQueues yields, for each part with a due time, the queues of its topic and the most rows that each gets.
func (s *topics) scheduledQueues(parts []record.Part) iter.Seq2[*Consumer, int] {
	return func(yield func(*Consumer, int) bool) {
		for i := range parts {
			p := &parts[i]
			if p.Due == 0 {
				continue
			}
			for _, name := range s.queues.of(p.Topic) {
				if !yield(s.consumers.Get(name), rowsPerQueue(p)) {
					return
				}
			}
		}
	}
}

// mayLackRows reports whether a queue goes without the rows of scheduled jobs, rather than make their produce fail.
func (s *topics) mayLackRows(c *Consumer) bool {
	return c.IsOfReader && !s.byName(c.Topic).Config.KeepUnfinished
}
