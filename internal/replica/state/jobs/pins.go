package jobs

import (
	"iter"

	"github.com/logd-io/logd/internal/wire/record"
)

// Tables are the queues of one topic.
type Tables []*Table

// Ranges yields the offsets in [from, to) at which any queue has a job in a state before end. So Finished includes dead
// jobs, and Dead does not. The ranges ascend and do not touch. The loop may call the tables.
func (tables Tables) Ranges(from, to record.Offset, end State) iter.Seq2[record.Offset, record.Offset] {
	return func(yield func(from, to record.Offset) bool) {
		for begin, at := from, from; ; {
			first, next := to, to
			for _, t := range tables {
				if j := t.firstBefore(end, at); j.Offset < first {
					first = j.Offset
					next = min(j.End(), to)
				}
			}
			if first > at || first == to {
				if begin < at && !yield(begin, at) {
					return
				}
				if first == to {
					return
				}
				begin = first
			}
			at = next
		}
	}
}

// Has reports whether any queue has an unfinished or dead job in [from, to).
func (tables Tables) Has(from, to record.Offset) bool {
	for _, t := range tables {
		if t.firstBefore(Finished, from).Offset < to {
			return true
		}
	}
	return false
}

func (t *Table) firstBefore(end State, offset record.Offset) Job {
	t.mu.Lock()
	defer t.mu.Unlock()
	first, _ := t.first(Fresh, offset)
	for s := Fresh + 1; s < end; s++ {
		if j := t.firstFrom(s, offset); j != nil && j.Offset < first.Offset {
			first = *j
		}
	}
	return first
}

// Confine finishes the jobs in [from, to) that are finished in before, and returns how many of them were unfinished.
func (t *Table) Confine(before *Table, from, to record.Offset) (dropped uint64) {
	drop := func(from, to record.Offset) {
		for begin, end := range (Tables{t}).Ranges(from, to, Dead) {
			dropped += uint64(end - begin)
		}
		t.Replace(Page{From: from, To: to})
	}
	for begin, end := range (Tables{before}).Ranges(from, to, Finished) {
		drop(from, begin)
		from = end
	}
	drop(from, to)
	return dropped
}
