package machine

import (
	"errors"
	"math"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/replica/state/row"
	"github.com/logd-io/logd/internal/replica/state/table"
	"github.com/logd-io/logd/internal/wire/record"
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

func (m *Machine) rules(c *Consumer, t *Topic) jobs.Rules {
	return jobs.Rules{
		QueueConfig: c.QueueConfig, Quota: m.topics.quotaOf(c), End: t.Next, Window: c.WindowEnd, HasPins: t.HasPins(), FirstPin: t.Pins.From,
	}
}

func (m *Machine) applyToJobs(c *Consumer, mark *record.Mark, rules *jobs.Rules) Verdict {
	if mark.Action == record.Yield {
		return m.applyYield(c, mark, rules)
	}
	if mark.Action == record.Report {
		return c.applyReport(mark)
	}
	rows := c.JobRows
	rules.Budget = rowBudget - m.rowsChanged
	e := c.Jobs.Apply(mark, rules)
	m.topics.settleLetters(c, e.Settled...)
	m.topics.noteJobs(c)
	// The marks of a batch share the rules. With the counts of the first, they would together pass the limit and the
	// budget (M1).
	rules.Quota = rules.Plus(c.JobRows - rows)
	m.rowsChanged += e.Dropped
	c.Skipped += e.Skipped
	c.FirstLetter = max(c.FirstLetter, e.Letters)
	if e.Verdict == jobs.Accepted && (mark.Action == record.Bury || mark.Action == record.GiveUp) {
		c.Dead++
	}
	if e.Verdict == jobs.Accepted && mark.Action == record.Lease && m.topics.Format >= entry.Format6 {
		c.LeasedAt = mark.Time
	}
	return VerdictOf(e.Verdict)
}

// noteJobs must follow every change of c.Jobs. c is a row from Insert or Edit.
func (s *topics) noteJobs(c *Consumer) {
	now := c.Jobs.Summary()
	s.JobRows += now.Rows - c.JobRows
	s.owners.add(c, holdings{rows: now.Rows - c.JobRows})
	c.Next = now.Next
	c.JobRows = now.Rows
	s.touchQueues(c.Topic)
}

// startJobs gives a queue a new table, with the jobs of c.Open. Letters that exist by then have no rows.
func (s *topics) startJobs(c *Consumer) {
	s.replaceJobs(c, 0, math.MaxUint64, func() {
		s.renewTable(c)
		c.Jobs.Replace(c.OpenPage(0))
	})
	s.finishGaps(c)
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
	return len(s.queues.of(p.Topic)) * rowsPerQueue(p)
}

// rowsPerQueue counts a row for each job of a scheduled part, and one for the fresh jobs before it.
func rowsPerQueue(p *record.Part) int { return int(p.Count) + 1 }

// schedule adds the jobs of a part to the queues of its topic. A queue beyond the entry's budget, or a reader's beyond its
// quota, finds the due time in the records, as a queue does that is created later.
func (m *Machine) schedule(p *record.Part, first record.Offset, result *Result) {
	s := m.topics
	for _, name := range s.queues.of(p.Topic) {
		if m.rowsChanged+int(p.Count) > rowBudget {
			return
		}
		m.rowsChanged += int(p.Count)
		c := s.consumers.Edit(name)
		end := first + record.Offset(p.Count)
		if s.mayLackRows(c) && !s.quotaOf(c).CanWait(rowsPerQueue(p)) {
			c.BacklogEnd = end
		} else {
			c.Jobs.Schedule(first, end, p.Due)
			s.noteJobs(c)
		}
		result.touch(c)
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

// jobRow is a job in a checkpoint, or a row of settled letters. Only the first row of a queue has the names.
type jobRow struct {
	jobs.Job
	topic, queue string
	settled      jobs.LetterBlock
}

func (r *jobRow) fields(c *row.Codec) {
	r.Fields(c)
	c.String(20, &r.topic)
	c.String(21, &r.queue)
	row.Message(c, 22, &r.settled, (*jobs.LetterBlock).Fields)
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
		for _, c := range frozen {
			if err := writeJobRows(c, each); err != nil {
				return err
			}
		}
		return nil
	}
}

func writeJobRows(c *Consumer, each func([]byte) error) error {
	var b []byte
	var sum uint64
	r := jobRow{topic: c.Topic, queue: c.Name}
	write := func(hash uint64) error {
		sum += hash
		b = row.Append(b[:0], &r, (*jobRow).fields)
		r = jobRow{}
		return each(b)
	}
	for j := range c.Jobs.All {
		r.Job = *j
		if err := write(j.Hash()); err != nil {
			return err
		}
	}
	for letters := range c.Jobs.Settled {
		r.settled = *letters
		if err := write(letters.Hash()); err != nil {
			return err
		}
	}
	if sum != c.Jobs.Summary().Sum {
		// A row has changed in memory. A checkpoint would make that permanent (M2).
		return ErrCorrupt
	}
	return nil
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
		switch {
		case r.settled == jobs.LetterBlock{}:
			return c.Jobs.Load(r.Job)
		case r.Job != jobs.Job{}, x.s.Format < entry.FormatExtended:
			return row.ErrMalformed
		}
		return c.Jobs.LoadSettled(r.settled)
	}
}
