package main

import (
	"fmt"
	"slices"

	"github.com/logd-io/logd/pkg/commitlog"
)

// model is the expected state of a log or a store. It is immutable: each call of a workload derives a new model
// from the previous one.
type model struct {
	start   commitlog.Start
	entries []commitlog.Entry   // from start.Index+1 on
	batches []commitlog.Applied // published, in offset order; the first may lie below the start
	next    uint64
	synced  uint64 // the offset index is durable up to here
	maxNext uint64 // the highest value that the field next has had; a rewind does not lower it
	commit  uint64
	origin  uint64 // the offset at which the log was emptied; the topics' earlier batches are not in this log

	// Only for a store.
	keys        map[string]string
	checkpoints []checkpoint // every checkpoint made in this log, oldest first; a store may have dropped some
}

type checkpoint struct {
	index, term, next uint64
	state             string
}

func (m *model) last() uint64 { return m.start.Index + uint64(len(m.entries)) }

func (m *model) entry(i uint64) (e commitlog.Entry, ok bool) {
	if i <= m.start.Index || i > m.last() {
		return e, false
	}
	return m.entries[i-m.start.Index-1], true
}

func (m *model) term(i uint64) uint64 {
	if i == m.start.Index {
		return m.start.Term
	}
	e, _ := m.entry(i)
	return e.Term
}

func (m *model) newest() (c checkpoint) {
	if n := len(m.checkpoints); n > 0 {
		c = m.checkpoints[n-1]
	}
	return c
}

func (m *model) clone() *model {
	c := *m
	// Without spare capacity, an append to the clone cannot change another model.
	c.entries = slices.Clip(m.entries)
	c.batches = slices.Clip(m.batches)
	c.checkpoints = slices.Clip(m.checkpoints)
	return &c
}

func (m *model) withEntries(es []commitlog.Entry) *model {
	c := m.clone()
	c.entries = append(c.entries, es...)
	return c
}

// cut returns a copy of m without the entries at the given index and later.
func (m *model) cut(from uint64) *model {
	c := m.clone()
	c.entries = c.entries[:from-m.start.Index-1]
	return c
}

// withStart returns a copy of m whose log start has advanced to s.
func (m *model) withStart(s commitlog.Start) *model {
	c := m.clone()
	c.entries = c.entries[s.Index-m.start.Index:]
	c.start = s
	c.commit = max(c.commit, s.Index)
	return c
}

// rewound returns a copy of m without the batches published at the given offset and later.
func (m *model) rewound(next uint64) *model {
	c := m.clone()
	for len(c.batches) > 0 && c.batches[len(c.batches)-1].FirstOffset >= next {
		c.batches = c.batches[:len(c.batches)-1]
	}
	c.next, c.synced = next, next
	return c
}

func emptied(m *model, s commitlog.Start) *model {
	return &model{start: s, next: s.Offset, synced: s.Offset, maxNext: s.Offset, origin: s.Offset, commit: s.Index, keys: m.keys}
}

// expectation describes the states that a crash during a call may leave: the log before the call, the log after it,
// or any prefix between the two. A prefix is allowed only if the call does not empty the log.
type expectation struct {
	what          string
	before, after *model
	emptied       bool
	corrupted     bool // the disk is corrupt too: missing entries are repaired from the model
}

func exactly(what string, m *model) expectation { return expectation{what: what, before: m, after: m} }

// step is an expectation and the filesystem operation from which it applies.
type step struct {
	op int
	expectation
}

// history is a list of steps in the order of their operations.
type history []step

func (h history) at(op int) (n int) {
	for n+1 < len(h) && h[n+1].op <= op {
		n++
	}
	return n
}

// longer returns whichever of e.before and e.after has the higher last index. It has all entries that may exist.
func (e *expectation) longer() *model {
	if e.after.last() > e.before.last() {
		return e.after
	}
	return e.before
}

// match returns the expected model for a recovered log with the given start and last index. The model holds only the
// entries in that range.
func (e *expectation) match(start commitlog.Start, last uint64) (*model, error) {
	var side *model
	switch start {
	case e.after.start:
		side = e.after
	case e.before.start:
		side = e.before
	default:
		return nil, fmt.Errorf("the log starts at %+v, which no operation set", start)
	}
	if e.emptied && e.before.start != e.after.start {
		if last != side.last() {
			return nil, fmt.Errorf("the log ends at entry %d, not %d", last, side.last())
		}
		return side, nil
	}
	low := min(e.before.last(), e.after.last())
	high := max(e.before.last(), e.after.last())
	if last < low {
		return nil, fmt.Errorf("the log ends at entry %d: acknowledged entries up to %d are lost", last, low)
	}
	if last > high {
		return nil, fmt.Errorf("the log ends at entry %d: entries after %d were never appended", last, high)
	}
	m := e.longer()
	if start != m.start {
		if start.Index > m.start.Index {
			m = m.withStart(start)
		} else {
			m = e.before // SetStart changes nothing else
		}
	}
	if last < m.last() {
		m = m.cut(last + 1)
	}
	m = m.clone()
	m.commit = max(e.before.commit, e.after.commit)
	m.synced = max(min(e.before.synced, e.after.synced), start.Offset)
	m.maxNext = max(e.before.maxNext, e.after.maxNext)
	if len(e.after.batches) > 0 && e.after.next >= e.before.next {
		m.batches = e.after.batches
	} else {
		m.batches = e.before.batches
	}
	return m, nil
}
