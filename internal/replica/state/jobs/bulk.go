package jobs

import (
	"cmp"
	"slices"

	"github.com/logd-io/logd/internal/replica/state/row"
	"github.com/logd-io/logd/internal/wire/record"
)

// Schedule adds the jobs of records that have just been appended.
func (t *Table) Schedule(from, to record.Offset, due record.Millis) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.pass(from, to)
	for offset := from; offset < to; offset++ {
		t.insert(Job{Offset: offset, State: Scheduled, Time: due, Since: due})
	}
}

// droppedStates returns the states that a Skip or a Purge affects. A worker may still finish a record that retention has
// deleted. Blocked jobs go first, so that none of them gets a key.
func droppedStates(isSkip bool) [6]State {
	states := [...]State{Blocked, Fresh, Scheduled, Ready, Delayed, Leased}
	if isSkip {
		states[len(states)-1] = Dead
	}
	return states
}

// HasBelow reports whether a Skip or a Purge to offset would change the table.
func (t *Table) HasBelow(offset record.Offset, a record.Action) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, s := range droppedStates(a == record.Skip) {
		if j, ok := t.first(s, 0); ok && j.Offset < offset {
			return true
		}
	}
	return false
}

func (t *contents) dropBelow(offset record.Offset, isSkip bool, budget int) (e Effect) {
	unfinished := max(offset, t.next) - t.next
	t.next += unfinished
	for _, s := range droppedStates(isSkip) {
		// Without the budget, one purge of a large queue would stall the state machine on every node (M1).
		for j := t.firstFrom(s, 0); j != nil && j.Offset < offset && e.Dropped < budget; j = t.firstFrom(s, 0) {
			t.cut(j, 0, offset)
			t.passKeyOn(j)
			e.Dropped++
			if s == Dead {
				e.Letters = max(e.Letters, j.Link+1)
			} else {
				unfinished += min(j.End(), offset) - j.Offset
			}
		}
	}
	if isSkip {
		e.Skipped = uint64(unfinished)
	}
	return e
}

func (t *contents) forget(letters record.Offset, budget int) (e Effect) {
	for ; e.Dropped < budget; e.Dropped++ {
		j := t.byRank[Dead].first(t.at(Job{State: Dead}))
		if j == nil || j.Link >= letters {
			break
		}
		t.remove(j)
		e.Letters = j.Link + 1
	}
	return e
}

// DropLetter finishes the dead job that has the given letter, if there is one.
func (t *Table) DropLetter(letter record.Offset) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if j := t.withLetter(letter); j != nil {
		t.remove(j)
	}
}

func (t *contents) withLetter(letter record.Offset) *Job {
	if j := t.byRank[Dead].first(t.at(Job{State: Dead, Link: letter})); j != nil && j.Link == letter {
		return j
	}
	return nil
}

// PageRows is the most rows in an encoded Page.
const PageRows = 4096

// Page carries the jobs in [From, To) to another cluster. A job without a row is finished.
//
// Leases do not travel, so leased jobs are Ready. Blocked jobs are Fresh, and the next leader blocks them again. So any mix of
// older and newer pages gives a valid table.
type Page struct {
	From, To record.Offset
	Rows     []Job // by offset
	// Settled replaces the rows of settled letters for the same ranges. Such a page covers no jobs, and needs format 4.
	Settled []LetterBlock
}

// Fields is the stored form of a page.
func (p *Page) Fields(c *row.Codec) {
	row.Int(c, 1, &p.From)
	row.Int(c, 2, &p.To)
	row.List(c, 3, &p.Rows, PageRows, (*Job).Fields)
	row.List(c, 4, &p.Settled, pageBlocks, (*LetterBlock).Fields)
}

// Check returns an error unless Table.Page or SettledDiff can have returned p.
func (p *Page) Check() error {
	from := p.From
	for i := range p.Rows {
		j := &p.Rows[i]
		if err := j.check(from, p.To); err != nil || *j != j.portable() {
			return cmp.Or(err, row.ErrMalformed)
		}
		from = j.End()
	}
	if from > p.To || len(p.Rows) > PageRows {
		return row.ErrMalformed
	}
	return p.checkSettled()
}

func (j *Job) portable() Job {
	p := *j
	p.Lease = 0
	p.Worker = 0
	p.Process = 0
	p.Duration = 0
	switch j.State {
	case Leased, Ready:
		p.State, p.Time = Ready, 0
	case Blocked:
		p.State = Fresh
		p.Key = 0
		p.Link = j.Offset + 1
	default:
	}
	return p
}

// Page returns the jobs in [from, to), where to is at most Next. The page ends earlier if it is full.
func (t *Table) Page(from, to record.Offset) Page {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := Page{From: from, To: to}
	for s := range Finished {
		limit := len(p.Rows) + PageRows
		t.byOffset[s].ascend(t.firstFrom(s, from), func(r *Job) bool {
			j := r.portable()
			j.Offset = max(j.Offset, from)
			if j.State == Fresh {
				j.Link = min(j.Link, to)
			}
			if j.Offset < to {
				p.Rows = append(p.Rows, j)
			}
			return j.Offset < to && len(p.Rows) <= limit
		})
	}
	slices.SortFunc(p.Rows, func(a, b Job) int { return cmp.Compare(a.Offset, b.Offset) })
	if len(p.Rows) > PageRows {
		// The range must end with the rows, since a job in it without a row counts as finished.
		p.To = p.Rows[PageRows].Offset
		p.Rows = p.Rows[:PageRows]
	}
	return p
}

// Replace puts a valid page in place of the table's jobs in that range.
func (t *Table) Replace(p Page) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, b := range p.Settled {
		t.settled.put(b)
	}
	if p.From >= p.To {
		return
	}
	// Blocked jobs go first, so that no key passes to a job that is about to be replaced.
	for _, s := range [...]State{Blocked, Fresh, Scheduled, Leased, Ready, Delayed, Dead} {
		for j := t.firstFrom(s, p.From); j != nil && j.Offset < p.To; j = t.firstFrom(s, p.From) {
			t.cut(j, p.From, p.To)
			t.passKeyOn(j)
		}
	}
	t.pass(p.From, p.To)
	for _, j := range p.Rows {
		t.insert(j)
	}
}
