package jobs

import (
	"iter"

	"github.com/logd-io/logd/internal/wire/record"
)

// This file ends jobs that nobody has finished, from format 6 on. A leased job always stays, since its worker has the record.
// A call drops at most budget rows (M1).

// Expire ends the unfinished jobs in [from, to), whose records have reached their topic's own age.
func (t *Table) Expire(from, to record.Offset, budget int) (e Effect) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.loseUnread(&e, from, to)
	// Blocked jobs go first, so that none of them gets a key.
	for _, s := range [...]State{Blocked, Fresh, Scheduled, Ready, Delayed} {
		t.lose(&e, t.rowsIn(s, from, to), from, to, budget)
	}
	return e
}

// Yield ends the unfinished and dead jobs below an offset. It spares those that their producers have scheduled for after now.
func (t *Table) Yield(before record.Offset, now record.Millis, budget int) (e Effect) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.loseUnread(&e, 0, before)
	for _, s := range [...]State{Blocked, Fresh, Ready, Delayed, Dead} {
		t.lose(&e, t.rowsIn(s, 0, before), 0, before, budget)
	}
	due := func(yield func(*Job) bool) {
		t.byRank[Scheduled].ascend(t.at(Job{State: Scheduled}), func(j *Job) bool { return j.Time <= now && (j.Offset >= before || yield(j)) })
	}
	t.lose(&e, due, 0, before, budget)
	return e
}

// loseUnread ends the jobs in [from, to) that lie at or after Next, and so have no rows.
func (t *contents) loseUnread(e *Effect, from, to record.Offset) {
	if from = max(from, t.next); from < to {
		e.Skipped += uint64(to - from)
		t.pass(from, to)
	}
}

func (t *contents) rowsIn(s State, from, to record.Offset) iter.Seq[*Job] {
	return func(yield func(*Job) bool) {
		if first := t.firstFrom(s, from); first != nil && from < to {
			t.byOffset[s].ascend(first, func(j *Job) bool { return j.Offset < to && yield(j) })
		}
	}
}

// lose ends the jobs that some rows have in [from, to).
func (t *contents) lose(e *Effect, rows iter.Seq[*Job], from, to record.Offset, budget int) {
	var lost []*Job // the trees must not change during the iteration
	for j := range rows {
		if e.Dropped >= budget {
			break
		}
		lost = append(lost, j)
		e.Dropped++
	}
	for _, j := range lost {
		t.cut(j, from, to)
		t.passKeyOn(j)
		if j.State == Dead {
			e.Letters = max(e.Letters, j.Link+1)
		} else {
			e.Skipped += uint64(min(j.End(), to) - max(j.Offset, from))
		}
	}
}
