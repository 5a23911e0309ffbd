package history

import "math"

// checkOrder checks the real-time order. Appends take effect in the order of their offsets, so each has an earliest
// moment at which it can have taken effect. That moment is the latest start time among the append itself, all earlier
// appends, and the linearizable answers that the log ends before its record. A history of appends and reads is
// linearizable exactly when no event that proves an append ended before that append's earliest moment.
func (c *checker) checkOrder() {
	// By level: the latest start of a linearizable answer that the log ends there.
	ended := make([]int64, len(c.sent)+2)
	by := make([]int32, len(c.sent)+2)
	for i := range ended {
		ended[i], by[i] = math.MinInt64, noEvent
	}
	for i := range c.h.Events {
		e := &c.h.Events[i]
		if e.Linear && e.isEndAnswer() {
			if at := c.level(e.Next); e.Start > ended[at] {
				ended[at], by[at] = e.Start, int32(i)
			}
		}
	}
	// For each record: its earliest moment, and the event that starts then. The variable sent ignores the answers and
	// covers only the sends, because a violation is blamed on a send where possible.
	all := newLatestStarts(len(c.sent))
	sent := newLatestStarts(len(c.sent))
	for idx := range c.sent {
		all.note(idx, ended[idx], by[idx])
		all.note(idx, c.sent[idx], c.owner[idx])
		sent.note(idx, c.sent[idx], c.owner[idx])
	}

	reported := map[int32]bool{} // report a late start once, although all later events reveal it
	for i := range c.h.Events {
		e := &c.h.Events[i]
		level := c.level(e.provenLength())
		if level == 0 || level > len(c.sent) {
			continue
		}
		culprit, late := all.after(level-1, e.End)
		if by, isLate := sent.after(level-1, e.End); isLate {
			culprit = by
		}
		if !late || reported[culprit] {
			continue
		}
		reported[culprit] = true
		if blamed := &c.h.Events[culprit]; blamed.Op != Produce {
			c.addViolation(Linearizable, []int{i, int(culprit)}, "the client was told that the log ends at %d, after %d was known to be in it", blamed.Next, e.provenLength()-1)
		} else {
			c.addViolation(RealTime, []int{i, int(culprit)}, "%d was known to be in the log before a record at or before it was sent", e.provenLength()-1)
		}
	}
}

// latestStarts holds, for each record of the log, the latest start time noted for that record or an earlier one, and
// the event that started then.
type latestStarts struct {
	at       []int64
	by       []int32
	latest   int64
	latestBy int32
}

func newLatestStarts(records int) *latestStarts {
	return &latestStarts{at: make([]int64, records), by: make([]int32, records), latest: math.MinInt64, latestBy: noEvent}
}

// note records an event's start time for the record at that index in the log. Calls must come in log order, once for
// each start time.
func (m *latestStarts) note(idx int, start int64, event int32) {
	if start > m.latest {
		m.latest, m.latestBy = start, event
	}
	m.at[idx], m.by[idx] = m.latest, m.latestBy
}

// after returns the event with the latest start time for the records up to that index, and reports whether the event
// started after the given end time.
func (m *latestStarts) after(idx int, end int64) (event int32, isLate bool) {
	return m.by[idx], end < m.at[idx]
}
