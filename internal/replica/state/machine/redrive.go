package machine

import (
	"strings"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/wire/record"
)

// Leaders up to v0.5.0 let a client redrive a dead letter by appending it to its topic, with the token of the queue's
// record.RedriveCursor. This file has the rules for those entries. Only formats 4 and 5 note settled letters.

// redrivenQueue returns, for reading, the queue whose letters a cursor redrives, or nil.
func (s *topics) redrivenQueue(cursor record.Consumer) *Consumer {
	if !cursor.IsRedrive() || s.Format < entry.FormatTables {
		return nil
	}
	for _, name := range s.queues.of(strings.TrimSuffix(cursor.Topic, record.DeadSuffix)) {
		if record.RedriveCursor(name.Name) == cursor.Name {
			return s.consumers.Get(name)
		}
	}
	return nil
}

// dropRedriven finishes the dead job whose letter was appended together with a cursor's mark.
func (s *topics) dropRedriven(mark *record.Mark, result *Result) {
	if c := s.redrivenQueue(mark.Consumer); c != nil {
		c = s.consumers.Edit(c.Consumer)
		c.Jobs.DropLetter(mark.Offset - 1)
		s.noteJobs(c)
		result.touch(c)
	}
}

// redrivesSettled reports whether the append of a mark would send back a settled letter.
func (s *topics) redrivesSettled(mark *record.Mark) bool {
	if mark.Span > 1 {
		return false // after a refusal, the client would skip the batch's other letters too
	}
	c := s.redrivenQueue(mark.Consumer)
	return c != nil && c.Jobs.IsSettled(mark.Offset-1)
}

// settleLetters notes settled letters, if the format has them. Format 6 drops those that an older backup or mirror has brought.
// noteJobs must follow.
func (s *topics) settleLetters(c *Consumer, letters ...record.Offset) {
	switch {
	case s.Format >= entry.Format6:
		c.Jobs.DropSettled()
	case len(letters) > 0 && s.Format >= entry.FormatExtended:
		c.Jobs.Settle(letters...)
	}
}

// renewTable gives a queue a table without jobs, for a generation that begins at c.Next. The dead jobs from there on will run
// again, which settles their letters. The earlier ones are forgotten.
func (s *topics) renewTable(c *Consumer) {
	s.noteOldHoles(c)
	if c.Jobs == nil || s.Format < entry.FormatExtended || s.Format >= entry.Format6 {
		c.Jobs = jobs.New(0)
		return
	}
	var reopened []record.Offset
	for j := range c.Jobs.Oldest(jobs.Dead) {
		if j.Offset >= c.Next {
			reopened = append(reopened, j.Link)
		}
	}
	c.Jobs = c.Jobs.OnlySettled()
	c.Jobs.Settle(reopened...)
}

// maxAdoptedLetters bounds the work of adoptSettled, for all queues together (M1).
const maxAdoptedLetters = 1 << 22

// adoptSettled keeps, at the switch to format 4, what format 3 knows: from FirstLetter on, a letter without a dead job is settled.
// That includes the letters of the topic's other queues, which this queue's redrive never appends.
func (s *topics) adoptSettled(result *Result) {
	left := record.Offset(maxAdoptedLetters)
	for _, name := range s.queues {
		c := s.consumers.Get(name)
		dead := s.byName(c.Topic + record.DeadSuffix)
		// A copy may have letters whose dead jobs are still to come.
		if dead == nil || dead.IsCopy() || c.Dead <= c.Jobs.Summary().Counts[jobs.Dead] {
			continue
		}
		count := min(dead.Next-min(c.FirstLetter, dead.Next), left)
		left -= count
		c = s.consumers.Edit(name)
		c.Jobs.Settle(lettersWithoutJobs(c.Jobs, dead.Next-count, dead.Next)...)
		s.noteJobs(c)
		result.touch(c)
	}
}

// lettersWithoutJobs returns the offsets in [from, to) that are the letter of no dead job.
func lettersWithoutJobs(t *jobs.Table, from, to record.Offset) []record.Offset {
	letters := make([]record.Offset, 0, to-from)
	addBelow := func(end record.Offset) {
		for ; from < min(end, to); from++ {
			letters = append(letters, from)
		}
	}
	for j := range t.Oldest(jobs.Dead) {
		addBelow(j.Link)
		from = max(from, j.Link+1)
	}
	addBelow(to)
	return letters
}
