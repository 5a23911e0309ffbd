package sim

import (
	"fmt"
	"maps"
	"slices"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/wire/record"
)

// This file has what format 4 adds to the model's job rows: shares (Q5) and settled letters (Q6).

func (c *simConsumer) owner() string {
	if c.creator == 0 {
		return c.name.String()
	}
	return fmt.Sprint(c.creator)
}

// fitsShares reports whether each of the owners may add its number of rows.
func (m *simModel) fitsShares(added map[string]int) bool {
	owned := map[string]int{}
	for name, c := range m.consumers {
		if name.Queue {
			owned[c.owner()] += c.rows()
		}
	}
	total := m.jobRows()
	for owner, n := range added {
		total += n
		if 4*len(owned)*(owned[owner]+n) > int(m.limits.Jobs) {
			return false
		}
	}
	return m.format >= entry.FormatExtended && 4*total <= 5*int(m.limits.Jobs)
}

// scheduledBy returns the most rows that the parts add to each owner.
func (m *simModel) scheduledBy(parts []record.Part) map[string]int {
	added := map[string]int{}
	for _, p := range parts {
		for _, c := range m.scheduledIn(&p) {
			added[c.owner()] += int(p.Count + 1)
		}
	}
	return added
}

// settle settles the letter of a job, if that is dead.
func (m *simModel) settle(c *simConsumer, j simJob) {
	if j.is(jobs.Dead) && m.format >= entry.FormatExtended && m.format < entry.Format6 {
		c.settled[j.letter] = true
	}
}

// noteLetter follows a job's change.
func (m *simModel) noteLetter(c *simConsumer, before, after simJob, mark *record.Mark) {
	switch {
	case after.is(jobs.Dead):
		delete(c.settled, after.letter)
	case isAction(mark, record.Cancel, record.Redrive), mark == erasing:
		m.settle(c, before)
	case before.is(jobs.Dead):
		c.firstLetter = max(c.firstLetter, before.letter+1)
	}
}

// erasing stands for an erasure, which has no mark.
var erasing = &record.Mark{Action: record.Skip}

func (m *simModel) nextLetter(c *simConsumer) record.Offset {
	return record.Offset(len(m.topic(c.name.Topic + record.DeadSuffix).records))
}

// inheritLetters begins the letters of a new or rewound queue. before is nil for a new one.
func (m *simModel) inheritLetters(c, before *simConsumer) {
	c.firstLetter = m.nextLetter(c)
	c.settled = map[record.Offset]bool{}
	if before == nil {
		return
	}
	maps.Copy(c.settled, before.settled)
	for offset, j := range before.jobs {
		if offset >= c.first {
			m.settle(c, j)
		}
	}
}

// adoptLetters is the switch to format 4.
func (m *simModel) adoptLetters() {
	for _, c := range m.consumers {
		dead := c.inState(jobs.Dead)
		for letter := c.firstLetter; int(c.dead) > len(dead) && letter < m.nextLetter(c); letter++ {
			if !slices.ContainsFunc(dead, func(offset record.Offset) bool { return c.jobs[offset].letter == letter }) {
				c.settled[letter] = true
			}
		}
	}
}

// settledRows returns the last letter of each row.
func (c *simConsumer) settledRows() map[record.Offset]record.Offset {
	last := map[record.Offset]record.Offset{}
	for letter := range c.settled {
		last[letter/jobs.BlockLetters] = max(last[letter/jobs.BlockLetters], letter)
	}
	return last
}

func (c *simConsumer) forgetSettled(below record.Offset) {
	last := c.settledRows()
	maps.DeleteFunc(c.settled, func(letter record.Offset, _ bool) bool { return last[letter/jobs.BlockLetters] < below })
}

func (c *simConsumer) compareSettled(actual *jobs.Table) error {
	letters := slices.Sorted(maps.Keys(c.settled))
	want := jobs.New(0)
	want.Settle(letters...)
	if !maps.Equal(want.SettledSums(), actual.SettledSums()) {
		return fmt.Errorf("%s has other settled letters than %v", c.name, letters)
	}
	return nil
}
