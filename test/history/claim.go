package history

import (
	"cmp"
	"math"
	"slices"
)

// send is one attempt to append a record: one produce, or all tries with one request id. A refused produce is
// not a send.
type send struct {
	sum     uint64
	time    int64
	first   int32 // the earliest try
	start   int64 // when that began
	ack     int32 // the first acknowledgement, or noEvent
	matched bool  // it was acknowledged, or a record was matched to it
}

// matchRecords finds out which send each record of the log came from.
func (c *checker) matchRecords() {
	c.owner = make([]int32, len(c.log.Records))
	c.sent = make([]int64, len(c.log.Records))
	for i := range c.owner {
		c.owner[i], c.sent[i] = noEvent, math.MinInt64
	}
	keyed, unacked := c.matchAcknowledged()
	c.matchRequests(keyed, &unacked)
	c.matchUnknown(unacked)
}

// matchAcknowledged assigns records to the acknowledged sends that have no request id. It returns the produces that
// have an id, and the sends without an acknowledgement.
func (c *checker) matchAcknowledged() (keyed []int32, unacked []send) {
	var wrong []int32
	for i := range c.h.Events {
		e := &c.h.Events[i]
		switch {
		case e.Op != Produce || e.Outcome == Refused:
		case e.Key != 0:
			keyed = append(keyed, int32(i))
		case e.Outcome != OK:
			unacked = append(unacked, send{sum: e.Sum, time: e.Time, first: int32(i), start: e.Start, ack: noEvent})
		case !c.assign(int32(i), e.Start):
			wrong = append(wrong, int32(i))
		}
	}
	for _, i := range wrong {
		c.reportMisplaced(i)
	}
	return keyed, unacked
}

// assign assigns the record at the acknowledged offset to the produce with event index i. It returns false if the
// record cannot have come from that produce.
func (c *checker) assign(i int32, start int64) bool {
	e := &c.h.Events[i]
	rec, idx, ok := c.recordAt(e.Offset)
	if !ok {
		return e.Offset < c.log.Base // the record is gone and cannot be checked
	}
	if c.owner[idx] != noEvent || !e.isMatch(rec) {
		return false
	}
	c.owner[idx], c.sent[idx] = i, start
	return true
}

// isMatch reports whether rec can be the record that e sent.
func (e *Event) isMatch(rec Record) bool {
	return e.Sum == rec.Sum && (e.Time == 0 || e.Time == rec.Time)
}

// reportMisplaced reports the violation for an acknowledgement whose offset does not hold its record.
func (c *checker) reportMisplaced(i int32) {
	e := &c.h.Events[i]
	_, idx, ok := c.recordAt(e.Offset)
	switch {
	case !ok:
		c.addViolation(Acknowledged, []int{int(i)}, "acknowledged at %d, and the log ends at %d", e.Offset, c.next)
	case c.owner[idx] != noEvent:
		c.addViolation(SameOffset, []int{int(c.owner[idx]), int(i)}, "%d was acknowledged to two sends", e.Offset)
	default:
		c.addViolation(Acknowledged, []int{int(i)}, "acknowledged at %d, where the log has %016x", e.Offset, c.log.Records[idx].Sum)
	}
}

// matchRequests merges the tries of each request id into one send, and assigns it the record that was acknowledged
// to any of them.
func (c *checker) matchRequests(keyed []int32, unacked *[]send) {
	type request struct{ key, sum uint64 }
	byKey := make(map[request]int, len(keyed))
	var sends []send
	for _, i := range keyed {
		e := &c.h.Events[i]
		k := request{e.Key, e.Sum}
		at, ok := byKey[k]
		if !ok {
			at = len(sends)
			byKey[k] = at
			sends = append(sends, send{sum: e.Sum, time: e.Time, first: i, start: e.Start, ack: noEvent})
		}
		s := &sends[at]
		if e.Start < s.start {
			s.first, s.start = i, e.Start
		}
		if e.Outcome != OK {
			continue
		}
		switch {
		case s.ack == noEvent || e.End < c.h.Events[s.ack].End && e.Offset == c.h.Events[s.ack].Offset:
			s.ack = i
		case e.Offset != c.h.Events[s.ack].Offset:
			c.addViolation(Once, []int{int(s.ack), int(i)}, "one request was acknowledged at %d and at %d", c.h.Events[s.ack].Offset, e.Offset)
		}
	}
	for _, s := range sends {
		if s.ack == noEvent {
			*unacked = append(*unacked, s)
		} else if !c.assign(s.ack, s.start) {
			c.reportMisplaced(s.ack)
		}
	}
}

// matchUnknown assigns the unacknowledged records to the sends with an unknown outcome. Among sends with the same
// content, the earlier send gets the earlier record. That contradicts real time only if every other assignment
// does.
func (c *checker) matchUnknown(unacked []send) {
	bySum := map[uint64][]*send{}
	for i := range unacked {
		s := &unacked[i]
		bySum[s.sum] = append(bySum[s.sum], s)
	}
	for _, same := range bySum {
		slices.SortFunc(same, func(a, b *send) int { return cmp.Compare(a.start, b.start) })
		for _, s := range same {
			if len(same) > 1 {
				c.ambiguous[s.first] = true
			}
		}
	}
	var orphans []int
	for idx, rec := range c.log.Records {
		if c.owner[idx] != noEvent {
			continue
		}
		found := false
		same := bySum[rec.Sum]
		for len(same) > 0 && same[0].matched {
			same = same[1:]
		}
		bySum[rec.Sum] = same
		for _, s := range same {
			if !s.matched && (s.time == 0 || s.time == rec.Time) {
				s.matched, found = true, true
				c.owner[idx], c.sent[idx] = s.first, s.start
				c.matchedOffsets[s.first] = c.log.Base + uint64(idx)
				break
			}
		}
		if !found {
			orphans = append(orphans, idx)
		}
	}
	c.reportOrphans(orphans)
}

// reportOrphans reports a violation for each record that could not be matched to a send.
func (c *checker) reportOrphans(indexes []int) {
	if len(indexes) == 0 {
		return
	}
	senderBySum := make(map[uint64]int32, len(indexes))
	for _, idx := range indexes {
		senderBySum[c.log.Records[idx].Sum] = noEvent
	}
	for i := range c.h.Events {
		e := &c.h.Events[i]
		if e.Op != Produce {
			continue
		}
		if previous, ok := senderBySum[e.Sum]; ok && (previous == noEvent || e.Outcome != Refused) {
			senderBySum[e.Sum] = int32(i)
		}
	}
	for _, idx := range indexes {
		off := c.log.Base + uint64(idx)
		switch i := senderBySum[c.log.Records[idx].Sum]; {
		case i == noEvent:
			c.addViolation(Stranger, nil, "the record at %d, %016x, was sent by no client", off, c.log.Records[idx].Sum)
		case c.h.Events[i].Outcome == Refused:
			c.addViolation(NotSent, []int{int(i)}, "the record was definitely refused, but is in the log at %d", off)
		default:
			c.addViolation(Once, []int{int(i)}, "the record at %d is in the log more often than it was sent", off)
		}
	}
}
