package history

import "math"

// order checks the real-time order. Appends take effect in the order of their offsets, so each has an earliest moment
// at which it can have taken effect. That moment is the latest start time among the append itself, all earlier
// appends, and the linearizable answers that the log ends before its record. A history of appends and reads is
// linearizable exactly when no event that proves an append ended before that append's earliest moment.
func (c *check) order() {
	// By level: the latest start of a linearizable answer that the log ends there.
	ended, by := make([]int64, len(c.sent)+2), make([]int32, len(c.sent)+2)
	for i := range ended {
		ended[i], by[i] = math.MinInt64, noEvent
	}
	for i := range c.h.Events {
		e := &c.h.Events[i]
		if e.Linear && e.answersEnd() {
			if at := c.level(e.Next); e.Start > ended[at] {
				ended[at], by[at] = e.Start, int32(i)
			}
		}
	}
	// For each record: its earliest moment, and the event that starts then. The variable sent ignores the answers and
	// covers only the sends, because a violation is blamed on a send where possible.
	all, sent := newMoments(len(c.sent)), newMoments(len(c.sent))
	for place := range c.sent {
		all.note(place, ended[place], by[place])
		all.note(place, c.sent[place], c.owner[place])
		sent.note(place, c.sent[place], c.owner[place])
	}

	told := map[int32]bool{} // report a late start once, although all later events reveal it
	for i := range c.h.Events {
		e := &c.h.Events[i]
		level := c.level(e.knows())
		if level == 0 || level > len(c.sent) {
			continue
		}
		w, late := all.after(level-1, e.End)
		if by, is := sent.after(level-1, e.End); is {
			w = by
		}
		if !late || told[w] {
			continue
		}
		told[w] = true
		if blamed := &c.h.Events[w]; blamed.Op != Produce {
			c.broken(Linearizable, []int{i, int(w)}, "it was told that the log ends at %d, after %d was known to be in it", blamed.Next, e.knows()-1)
		} else {
			c.broken(RealTime, []int{i, int(w)}, "%d was known to be in the log before a record at or before it was sent", e.knows()-1)
		}
	}
}

// moments holds, for each record of the log, the latest start time noted for that record or an earlier one, and the
// event that started then.
type moments struct {
	at     []int64
	by     []int32
	most   int64
	mostBy int32
}

func newMoments(places int) *moments {
	return &moments{at: make([]int64, places), by: make([]int32, places), most: math.MinInt64, mostBy: noEvent}
}

// note records an event's start time for the record at that place in the log. Calls must come in log order, once for
// each start time.
func (m *moments) note(place int, start int64, event int32) {
	if start > m.most {
		m.most, m.mostBy = start, event
	}
	m.at[place], m.by[place] = m.most, m.mostBy
}

// after returns the event with the latest start time for the records up to that place, and reports whether the event
// started after the given end time.
func (m *moments) after(place int, end int64) (event int32, is bool) {
	return m.by[place], end < m.at[place]
}
