package machine

import (
	"errors"
	"math"
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"

	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/entry"
	"github.com/logd-io/logd/pkg/replica/jobs"
	"github.com/logd-io/logd/pkg/replica/row"
	"github.com/logd-io/logd/pkg/replica/table"
)

// rowBudget is how many job rows an entry may change beyond those that it names (M1).
const rowBudget = 65536

// VerdictOf converts a verdict on a job.
func VerdictOf(v jobs.Verdict) Verdict {
	return [...]Verdict{
		jobs.Accepted: Accepted, jobs.KeyTaken: KeyTaken, jobs.AlreadyDone: AlreadyDone, jobs.Stale: Stale,
		jobs.NotDelivered: NotDelivered, jobs.Full: TooManyJobs,
	}[v]
}

// JobQuota returns the number of job rows, and its limit.
func (s *Summary) JobQuota() jobs.Quota {
	return jobs.Quota{Rows: s.JobRows, Limit: int(s.Limits.Jobs)}
}

func (m *Machine) rules(c *Consumer, t *Topic) jobs.Rules {
	return jobs.Rules{
		QueueConfig: c.QueueConfig, Quota: m.topics.JobQuota(), End: t.Next, Window: c.WindowEnd, HasPins: t.HasPins(), FirstPin: t.Pins.From,
	}
}

func (m *Machine) applyToJobs(c *Consumer, mark *record.Mark, rules *jobs.Rules) Verdict {
	// The marks of a batch share the rules. With the counts of the first, they would together pass the limit and the
	// budget (M1).
	rules.Rows = m.topics.JobRows
	rules.Budget = rowBudget - m.rowsChanged
	e := c.Jobs.Apply(mark, rules)
	m.topics.noteJobs(c)
	m.rowsChanged += e.Dropped
	c.Skipped += e.Skipped
	c.FirstLetter = max(c.FirstLetter, e.Letters)
	if e.Verdict == jobs.Accepted && (mark.Action == record.Bury || mark.Action == record.GiveUp) {
		c.Dead++
	}
	return VerdictOf(e.Verdict)
}

// noteJobs must follow every change of c.Jobs. c is a row from Insert or Edit.
func (s *topics) noteJobs(c *Consumer) {
	now := c.Jobs.Summary()
	s.JobRows += now.Rows - c.JobRows
	c.Next = now.Next
	c.JobRows = now.Rows
}

// startJobs gives a queue a new table, with the jobs of c.Open. Letters that exist by then have no rows.
func (s *topics) startJobs(c *Consumer) {
	s.replaceJobs(c, 0, math.MaxUint64, func() {
		c.Jobs = jobs.New(0)
		c.Jobs.Replace(c.OpenPage(0))
	})
	c.Open = nil
	c.BacklogEnd = s.byName(c.Topic).Next
	if dead := s.byName(c.Topic + record.DeadSuffix); dead != nil {
		c.FirstLetter = dead.Next
	}
}

// restoreJobs carries out entry.Restore. It ignores the limit on rows, since a backup must open whole.
func (s *topics) restoreJobs(c *Consumer, change *entry.ConsumerChange) {
	for _, p := range change.Pages {
		s.replacePage(c, p)
	}
	c.FirstLetter = change.FirstLetter
	c.Run.First = 0
}

// scheduledRows returns the most rows that a part adds to the queues of its topic.
func (s *topics) scheduledRows(p *record.Part) int {
	if p.Due == 0 {
		return 0
	}
	// The extra row is for the fresh jobs before the part.
	return len(s.queues.of(p.Topic)) * (int(p.Count) + 1)
}

// schedule adds the jobs of a part to the queues of its topic. A queue beyond the entry's budget finds the due time in the
// records, as a queue does that is created later.
func (m *Machine) schedule(p *record.Part, first record.Offset, result *Result) {
	s := m.topics
	for _, name := range s.queues.of(p.Topic) {
		if m.rowsChanged+int(p.Count) > rowBudget {
			return
		}
		m.rowsChanged += int(p.Count)
		c := s.consumers.Edit(name)
		c.Jobs.Schedule(first, first+record.Offset(p.Count), p.Due)
		s.noteJobs(c)
		result.touch(c)
	}
}

// dropRedriven finishes the dead job whose letter a released client has appended to its topic again. Such a client
// commits its cursor in the same group.
func (s *topics) dropRedriven(mark *record.Mark, result *Result) {
	topic, isDead := strings.CutSuffix(mark.Topic, record.DeadSuffix)
	if !isDead || s.Format < entry.FormatTables || !strings.HasPrefix(mark.Name, "redrive") {
		return
	}
	for _, name := range s.queues.of(topic) {
		if record.RedriveCursor(name.Name) == mark.Name {
			c := s.consumers.Edit(name)
			c.Jobs.DropLetter(mark.Offset - 1)
			s.noteJobs(c)
			result.touch(c)
		}
	}
}

// queueNames is the sorted names of all queues. A topic may have far more cursors than queues.
type queueNames []record.Consumer

func (q *queueNames) search(name record.Consumer) int {
	i, _ := slices.BinarySearchFunc(*q, name, record.Consumer.Compare)
	return i
}

func (q *queueNames) add(name record.Consumer) { *q = slices.Insert(*q, q.search(name), name) }

func (q *queueNames) remove(name record.Consumer) {
	i := q.search(name)
	*q = slices.Delete(*q, i, i+1)
}

func (q *queueNames) of(topic string) []record.Consumer {
	return (*q)[q.search(record.Consumer{Topic: topic}):q.search(record.Consumer{Topic: topic + "\x00"})]
}

// jobSection shows the jobs of all queues as one table.
type jobSection struct{ s *topics }

// jobRow is a job in a checkpoint. Only the first row of a queue has the names.
type jobRow struct {
	jobs.Job
	topic, queue string
}

func (r *jobRow) fields(c *row.Codec) {
	r.Fields(c)
	c.String(20, &r.topic)
	c.String(21, &r.queue)
}

func (x jobSection) queues(yield func(*Consumer) bool) {
	for _, name := range x.s.queues {
		if c := x.s.consumers.Get(name); c.JobRows > 0 && !yield(c) {
			return
		}
	}
}

func (x jobSection) Len() int { return x.s.JobRows }

func (x jobSection) Sum() (sum uint64) {
	for c := range x.queues {
		sum += mix(mix(xxhash.Sum64String(c.Topic), xxhash.Sum64String(c.Name)), c.Jobs.Summary().Sum)
	}
	return sum
}

func (x jobSection) Snapshot() table.Rows {
	var frozen []*Consumer
	for c := range x.queues {
		// The rows are written later, while the machine applies further entries.
		frozen = append(frozen, c.Frozen())
	}
	return func(each func([]byte) error) error {
		var b []byte
		for _, c := range frozen {
			r := jobRow{topic: c.Topic, queue: c.Name}
			sum := uint64(0)
			for j := range c.Jobs.All {
				r.Job = *j
				sum += j.Hash()
				b = row.Append(b[:0], &r, (*jobRow).fields)
				if err := each(b); err != nil {
					return err
				}
				r = jobRow{}
			}
			if sum != c.Jobs.Summary().Sum {
				// A row has changed in memory. A checkpoint would make that permanent (M2).
				return ErrCorrupt
			}
		}
		return nil
	}
}

func (x jobSection) loader() func([]byte) error {
	var c *Consumer
	var r jobRow
	return func(b []byte) error {
		r = jobRow{}
		if err := row.Read(b, &r, (*jobRow).fields); err != nil {
			return err
		}
		if r.topic != "" {
			c = x.s.consumers.Get(record.Consumer{Topic: r.topic, Name: r.queue, Queue: true})
		}
		if c == nil {
			return errors.New("a job without a queue")
		}
		defer x.s.noteJobs(c) // it changes no stored field
		return c.Jobs.Load(r.Job)
	}
}
