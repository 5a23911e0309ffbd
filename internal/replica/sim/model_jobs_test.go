package sim

import (
	"fmt"
	"maps"
	"slices"

	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
)

// simJob is a job of the model. The model takes only the names of the states from package jobs. It has no
// indexes, and no budget for bulk changes.
type simJob struct {
	state              jobs.State
	due                record.Millis // 0 unless it waits for a time
	key, lease, worker uint64
	duration           uint32
	failures, expiries uint8
	lastError          string
	letter             record.Offset
}

func (j simJob) is(states ...jobs.State) bool { return slices.Contains(states, j.state) }

func isAction(mark *record.Mark, actions ...record.Action) bool {
	return slices.Contains(actions, mark.Action)
}

func schedules(mark *record.Mark) bool {
	return mark.Action == record.Delay && mark.Key == 0 && mark.Attempt == 1
}

func (c *simConsumer) job(offset record.Offset) simJob {
	j, ok := c.jobs[offset]
	if !ok && c.isFinished(offset) {
		j.state = jobs.Finished
	}
	return j
}

// inState returns the offsets in c.jobs that have one of the states, sorted.
func (c *simConsumer) inState(states ...jobs.State) []record.Offset {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(c.jobs)), func(offset record.Offset) bool { return !c.jobs[offset].is(states...) })
}

func (c *simConsumer) withKey(key uint64, states ...jobs.State) []record.Offset {
	return slices.DeleteFunc(c.inState(states...), func(offset record.Offset) bool { return key == 0 || c.jobs[offset].key != key })
}

// isKeyTaken reports whether another job is first in line for the key of a mark.
func (c *simConsumer) isKeyTaken(mark *record.Mark) bool {
	line := slices.Concat(c.withKey(mark.Key, jobs.Leased), c.withKey(mark.Key, jobs.Ready, jobs.Delayed), c.withKey(mark.Key, jobs.Blocked))
	return c.settings.ByKey && len(line) > 0 && line[0] != mark.Offset
}

// isPassed reports whether a job is untouched, though a later one is not. Neighbours of that kind share a row.
func (c *simConsumer) isPassed(offset record.Offset) bool {
	return offset < c.top && c.isUntouched(offset)
}

func (c *simConsumer) isUntouched(offset record.Offset) bool {
	_, isTouched := c.jobs[offset]
	return !isTouched && !c.isFinished(offset)
}

func (c *simConsumer) rows() int {
	rows := len(c.jobs) + len(c.settledRows())
	for offset := c.first; offset < c.top && c.jobs != nil; offset++ {
		if c.isPassed(offset) && !c.isPassed(offset+1) {
			rows++
		}
	}
	return rows
}

func (m *simModel) jobRows() (rows int) {
	for _, c := range m.consumers {
		rows += c.rows()
	}
	return rows
}

// canWait reports whether n more rows stay within 80% of the limit, rounded up.
func (m *simModel) canWait(n int) bool { return m.jobRows()+n <= (4*int(m.limits.Jobs)+4)/5 }

// scheduledIn returns the queues in which a part's records become scheduled jobs.
func (m *simModel) scheduledIn(p *record.Part) (queues []*simConsumer) {
	for name, c := range m.consumers {
		if p.Due != 0 && name.Queue && name.Topic == p.Topic {
			queues = append(queues, c)
		}
	}
	return queues
}

// judgeJob is judgeMark for a queue.
func (m *simModel) judgeJob(c *simConsumer, mark *record.Mark) machine.Verdict {
	j, end, isOperator := c.job(mark.Offset), record.Offset(len(c.topic.records)), isAction(mark, record.Cancel, record.Redrive)
	switch {
	case mark.Epoch != c.epoch, m.usesErased(mark), isAction(mark, record.Yield, record.Report) && !c.judgeLoss(mark):
		return machine.Stale
	case isAction(mark, record.Forget, record.Yield, record.Report), isAction(mark, record.Skip, record.Purge) && mark.Offset <= end:
		return machine.Accepted
	case mark.Offset >= end, !isOperator && !schedules(mark) && mark.Offset >= c.top+record.Offset(c.settings.MaxOpen):
		return machine.NotDelivered
	case j.is(jobs.Finished), j.is(jobs.Dead) && !isOperator:
		return machine.AlreadyDone
	case c.isStale(j, mark):
		return machine.Stale
	case !m.hasRowFor(c, mark) && !m.fitsShares(map[string]int{c.owner(): 1}):
		return machine.TooManyJobs
	case mark.Action == record.Lease && c.isKeyTaken(mark):
		return machine.KeyTaken
	}
	return machine.Accepted
}

// isStale lists the violations of Q1 and Q2.
func (c *simConsumer) isStale(j simJob, mark *record.Mark) bool {
	isFresh := func(offset record.Offset) bool { return c.job(offset).is(jobs.Fresh) }
	overtakes := j.is(jobs.Fresh) && !schedules(mark) && slices.ContainsFunc(c.openBelow(mark.Offset), isFresh)
	return !isAction(mark, record.Done, record.Cancel, record.Redrive) && mark.Attempt != j.failures+1 ||
		isAction(mark, record.Extend, record.Release, record.Fail, record.Bury) && (!j.is(jobs.Leased) || j.lease != mark.Term) ||
		isAction(mark, record.Lease, record.Block, record.Delay) && (j.is(jobs.Leased) || overtakes) ||
		mark.Action == record.Lease && len(c.inState(jobs.Leased)) >= int(c.settings.MaxOpen) ||
		mark.Action == record.Delay && !j.is(jobs.Fresh) ||
		mark.Action == record.Adopt && (j.lease != 0 || j.is(jobs.Scheduled)) ||
		mark.Action == record.Redrive && j.is(jobs.Leased, jobs.Ready, jobs.Blocked)
}

// hasRowFor is Q4, for queues with fewer than 1,000 rows.
func (m *simModel) hasRowFor(c *simConsumer, mark *record.Mark) bool {
	_, isTouched := c.jobs[mark.Offset]
	beginsRow := c.isPassed(mark.Offset) && !c.isPassed(mark.Offset-1)
	switch {
	case isTouched, beginsRow && !c.isPassed(mark.Offset+1), isAction(mark, record.Done, record.Cancel) && (beginsRow || mark.Offset == c.top):
		return true
	case mark.Action == record.Block, mark.Action == record.Lease && c.isKeyTaken(mark):
		return 20*m.jobRows() < 17*int(m.limits.Jobs)
	case isAction(mark, record.Delay, record.Redrive):
		return m.canWait(1)
	case mark.Action == record.Lease && beginsRow && len(c.inState(jobs.Leased, jobs.Ready, jobs.Delayed)) == 0:
		return true
	}
	return m.jobRows() < int(m.limits.Jobs)
}

// affected returns the jobs that an accepted mark changes.
func (c *simConsumer) affected(mark *record.Mark) []record.Offset {
	switch mark.Action {
	case record.Forget:
		return slices.DeleteFunc(c.inState(jobs.Dead), func(offset record.Offset) bool { return c.jobs[offset].letter >= mark.Offset })
	case record.Skip:
		return slices.DeleteFunc(append(c.openBelow(mark.Offset), c.inState(jobs.Dead)...),
			func(offset record.Offset) bool {
				return offset >= mark.Offset || c.job(offset).is(jobs.Leased) || offset < c.topic.pins.To && slices.Contains(c.topic.pinned, offset)
			})
	case record.Yield:
		return c.yielding(mark)
	case record.Report:
		return nil
	case record.Purge:
		return c.openBelow(mark.Offset)
	case record.Cancel: // with End, it takes the untouched jobs that follow
		offsets := []record.Offset{mark.Offset}
		for at := mark.Offset + 1; at < mark.End && c.isUntouched(at-1) && c.isUntouched(at); at++ {
			offsets = append(offsets, at)
		}
		return offsets
	default:
		return []record.Offset{mark.Offset}
	}
}

// changeJob applies an accepted mark to one job.
func (m *simModel) changeJob(in simInput, mark *record.Mark, output *record.Part) {
	if m.onJobChange != nil {
		m.onJobChange(in, mark)
	}
	if mark.Action == record.Cancel && mark.Expired {
		in.skipped++
	}
	old := in.job(in.offset)
	j := old.after(mark, in.isKeyTaken(mark))
	if j.is(jobs.Dead) {
		j.letter = record.Offset(len(m.topic(output.Topic).records))
	}
	m.noteLetter(in.simConsumer, old, j, mark)
	in.jobs[in.offset] = j
	if j.is(jobs.Finished) {
		delete(in.jobs, in.offset)
	}
	if !j.is(jobs.Dead, jobs.Finished) {
		in.finished[in.offset], in.first = false, min(in.first, in.offset)
	} else if !old.is(jobs.Dead) {
		m.finish(in, mark, output)
	}
	if old.is(jobs.Leased, jobs.Ready, jobs.Delayed) && j.is(jobs.Blocked, jobs.Dead, jobs.Finished) && len(in.withKey(old.key, jobs.Leased)) == 0 {
		if line := in.withKey(old.key, jobs.Ready, jobs.Delayed, jobs.Blocked); len(line) > 0 && in.jobs[line[0]].is(jobs.Blocked) {
			next := in.jobs[line[0]]
			next.state = jobs.Ready
			if next.due != 0 {
				next.state = jobs.Delayed
			}
			in.jobs[line[0]] = next
		}
	}
}

// after returns what an accepted mark makes of j.
func (j simJob) after(mark *record.Mark, isKeyTaken bool) simJob {
	if isAction(mark, record.Release, record.Retry, record.Fail, record.GiveUp, record.Bury) {
		return j.afterAttempt(mark)
	}
	j.due = 0
	if isAction(mark, record.Lease, record.Adopt, record.Block, record.Delay) {
		j.key = mark.Key
		if isKeyTaken && mark.Action != record.Adopt {
			j.state = jobs.Blocked
			if mark.Action == record.Delay {
				j.due = mark.Time
			}
			return j
		}
	}
	switch mark.Action {
	case record.Lease, record.Adopt:
		j.state, j.lease, j.worker, j.duration = jobs.Leased, mark.Term, mark.Worker, mark.Duration
	case record.Extend:
		j.duration = max(j.duration, mark.Duration)
	case record.Block:
		j.state = jobs.Ready
	case record.Delay:
		j.state, j.due = jobs.Delayed, mark.Time
		if j.key == 0 && j.failures == 0 {
			j.state = jobs.Scheduled
		}
	case record.Redrive:
		if j.is(jobs.Delayed) {
			j.state = jobs.Ready
		} else if !j.is(jobs.Fresh) || j.failures == 0 {
			j.state, j.due, j.failures, j.expiries = jobs.Scheduled, mark.Time, 0, 0
		}
	default:
		j.state = jobs.Finished
	}
	return j
}

func (j simJob) afterAttempt(mark *record.Mark) simJob {
	j.worker, j.duration = 0, 0
	if mark.Action != record.Release {
		j.failures, j.lastError = j.failures+1, mark.Reason
		if mark.Expired {
			j.expiries++
		}
	}
	switch due := mark.Time + 1000*record.Millis(mark.Due); {
	case isAction(mark, record.GiveUp, record.Bury):
		j.state, j.due = jobs.Dead, 0
	case j.is(jobs.Blocked, jobs.Scheduled):
	case j.is(jobs.Fresh):
		j.due = due
	case due == 0:
		j.state, j.due = jobs.Ready, 0
	default:
		j.state, j.due = jobs.Delayed, due
	}
	return j
}

// compareJobs is compareConsumers for the table of one queue.
func (c *simConsumer) compareJobs(actual *machine.Consumer) (rule string, _ error) {
	offsets := c.inState(jobs.Dead)
	for offset := min(c.first, actual.FirstOpen()); offset < max(c.top, actual.Next); offset++ {
		offsets = append(offsets, offset)
	}
	for _, offset := range offsets {
		r := actual.Jobs.Get(offset)
		got := simJob{r.State, 0, r.Key, r.Lease, r.Worker, r.Duration, r.Failures, r.Expiries, r.LastError(), 0}
		want := c.job(offset)
		if got.is(jobs.Fresh, jobs.Scheduled, jobs.Delayed, jobs.Blocked) {
			got.due = r.Time
		}
		got.letter = want.letter
		if got.is(jobs.Dead) {
			got.letter = r.Link
		}
		switch {
		case got == want:
			continue
		case got.is(jobs.Finished):
			rule = ruleNoSkips
		case want.is(jobs.Finished):
			rule = ruleStaysDone
		default:
			rule = ruleJobRows
		}
		return rule, fmt.Errorf("%s is %s %+v; want %s %+v", simInput{c, offset}, got.state, got, want.state, want)
	}
	if err := c.compareSettled(actual.Jobs); err != nil {
		return ruleJobRows, err
	}
	if actual.JobRows != c.rows() {
		return ruleJobRows, fmt.Errorf("%s has %d rows; want %d", c.name, actual.JobRows, c.rows())
	}
	return "", nil
}
