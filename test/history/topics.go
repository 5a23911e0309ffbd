package history

import (
	"cmp"
	"maps"
	"slices"
)

// Topics returns the topics of h, sorted. The unnamed log, "", is always among them.
func (h *History) Topics() []string {
	seen := map[string]bool{"": true}
	for i := range h.Events {
		if topic := h.Events[i].Topic; topic != "" {
			seen[topic] = true
		}
	}
	for _, l := range h.Logs {
		seen[l.Topic] = true
	}
	return slices.Sorted(maps.Keys(seen))
}

// Of returns the history of one topic, and for each of its events the index in h.Events.
func (h *History) Of(topic string) (part *History, index []int) {
	part = &History{Conns: h.Conns}
	for i := range h.Events {
		if e := &h.Events[i]; e.Topic == topic {
			part.Events = append(part.Events, *e)
			index = append(index, i)
		}
	}
	for _, l := range h.Logs {
		if l.Topic == topic {
			part.Logs = append(part.Logs, l)
		}
	}
	return part, index
}

// checkConditions checks that conditional records have their expected offsets, and that conflicts were real.
func (c *checker) checkConditions() {
	for i := range c.h.Events {
		e := &c.h.Events[i]
		if !e.Conditional {
			continue
		}
		if e.Op == Ends {
			c.Conflicts++
			if e.Next == e.Asked {
				c.addViolation(Condition, []int{i}, "the condition held, and the answer was a conflict")
			}
			if _, idx, ok := c.recordAt(e.Asked); ok && e.Key != 0 && e.Asked < e.Next {
				if owner := c.owner[idx]; owner != noEvent && c.h.Events[owner].Key == e.Key {
					c.addViolation(Condition, []int{int(owner), i}, "a repeated request conflicted with its own record")
				}
			}
			continue
		}
		c.Conditions++
		at, inLog := e.Offset, e.Outcome == OK
		if !inLog && !c.ambiguous[int32(i)] {
			at, inLog = c.matchedOffsets[int32(i)]
		}
		if inLog && at != e.Asked {
			c.addViolation(Condition, []int{i}, "the record had to get offset %d, and is at %d", e.Asked, at)
		}
	}
}

// location identifies a record by its topic and offset.
type location struct {
	topic  string
	offset uint64
}

// crossTopicChecker checks the rules between topics, after each topic has been checked by itself.
type crossTopicChecker struct {
	*Report
	topics   map[string]*checker
	siblings map[location][]location // for a record of a batch, all records of the batch
}

// checkBatches checks that the logs have all records of a ProduceBatch or none. The content of these
// records must be unique, and retention must have removed none.
func (a *crossTopicChecker) checkBatches() {
	calls := map[int32][]int{}
	for i := range a.h.Events {
		if n := a.h.Events[i].Batch; n != 0 && a.h.Events[i].Op == Produce {
			calls[n] = append(calls[n], i)
		}
	}
	a.Batches = len(calls)
	if a.Batches == 0 {
		return
	}
	offsets := map[string]map[uint64]uint64{} // by topic and sum
	for topic, c := range a.topics {
		offsets[topic] = make(map[uint64]uint64, len(c.log.Records))
		for idx, rec := range c.log.Records {
			offsets[topic][rec.Sum] = c.log.Base + uint64(idx)
		}
	}
	for _, events := range calls {
		var found []location
		next := map[string]uint64{}
		for _, i := range events {
			e := &a.h.Events[i]
			at, ok := offsets[e.Topic][e.Sum]
			if !ok {
				continue
			}
			if expected, ok := next[e.Topic]; ok && at != expected {
				a.addViolation(Atomic, events, "a record of the batch is at %d instead of %d", at, expected)
			}
			found = append(found, location{e.Topic, at})
			next[e.Topic] = at + 1
		}
		if len(found) != 0 && len(found) != len(events) {
			a.addViolation(Atomic, events, "the logs have %d of the batch's %d records", len(found), len(events))
		}
		for _, s := range found {
			a.siblings[s] = found
		}
	}
}

// witness is a log length or a time, with the index of the event that proves it.
type witness struct {
	n  int64
	by int
}

// sessionView is what a session has seen.
type sessionView struct {
	lengths map[string]witness // by topic: the greatest log length that the session has seen
	sent    witness            // the latest time at which a record that the session has seen was sent
}

// checkSessions checks each session's reads across topics. Once a session has seen a record, it must see the rest of
// that record's batch. It must also see all records that were known to be in the log before that record was sent.
func (a *crossTopicChecker) checkSessions() {
	events := a.h.Events
	var proofs, answers []int
	for i := range events {
		if events[i].provenLength() > 0 {
			proofs = append(proofs, i)
		}
		if events[i].isEndAnswer() {
			answers = append(answers, i)
		}
	}
	slices.SortFunc(proofs, func(i, j int) int { return cmp.Compare(events[i].End, events[j].End) })
	slices.SortFunc(answers, func(i, j int) int { return cmp.Compare(events[i].Start, events[j].Start) })
	views := map[string]*sessionView{}
	for _, caller := range a.h.Conns {
		views[caller.Session] = &sessionView{lengths: map[string]witness{}}
	}
	first := map[string][]int{} // by topic and index in the log: the first event that proved the record to exist
	for _, i := range answers {
		for ; len(proofs) > 0 && events[proofs[0]].End < events[i].Start; proofs = proofs[1:] {
			e := &events[proofs[0]]
			c, s := a.topics[e.Topic], views[a.h.Conns[e.Conn].Session]
			_, idx, ok := c.recordAt(e.provenLength() - 1)
			if !ok {
				continue
			}
			for len(first[e.Topic]) <= idx {
				first[e.Topic] = append(first[e.Topic], proofs[0])
			}
			if n := int64(e.provenLength()); n > s.lengths[e.Topic].n {
				s.lengths[e.Topic] = witness{n, proofs[0]}
			}
			if c.sent[idx] > s.sent.n {
				s.sent = witness{c.sent[idx], proofs[0]}
			}
		}
		if session := a.h.Conns[events[i].Conn].Session; session != "" {
			a.checkMissed(i, views[session], first[events[i].Topic])
		}
	}
}

// checkMissed checks event i, an answer that a topic ends at Next. It reports a violation if the session must already
// see the record at that offset.
func (a *crossTopicChecker) checkMissed(i int, s *sessionView, first []int) {
	e := &a.h.Events[i]
	if _, idx, ok := a.topics[e.Topic].recordAt(e.Next); ok && idx < len(first) && a.h.Events[first[idx]].End < s.sent.n {
		a.addViolation(Causal, []int{first[idx], s.sent.by, i}, "the session missed offset %d, and had seen a record that was sent after it was known", e.Next)
	}
	for _, sibling := range a.siblings[location{e.Topic, e.Next}] {
		if seen := s.lengths[sibling.topic]; uint64(seen.n) > sibling.offset || sibling.topic == e.Topic && sibling.offset < e.Next {
			a.addViolation(Atomic, []int{i}, "the session missed offset %d, and saw offset %d of topic %q from the same batch", e.Next, sibling.offset, sibling.topic)
			return
		}
	}
}
