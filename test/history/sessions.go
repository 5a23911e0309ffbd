package history

import (
	"cmp"
	"math"
	"slices"
)

// sessionState holds the earliest times at which a session learned that the log is longer than the length that
// checkSessions is currently examining.
type sessionState struct {
	wrote, read     int64 // the earliest end of a write's acknowledgement, and of a read
	wroteBy, readBy int32
}

// checkSessions checks that no answer reports a shorter log than the client's session knew when the client asked. It
// walks the lengths downwards. When it reaches an answer, the session's state therefore holds the earliest end
// of all events that prove a longer log.
func (c *checker) checkSessions() {
	number := map[string]int{"": noEvent}
	session := make([]int, len(c.h.Conns))
	for i, caller := range c.h.Conns {
		n, ok := number[caller.Session]
		if !ok {
			n = len(number) - 1
			number[caller.Session] = n
		}
		session[i] = n
	}
	c.Sessions = len(number) - 1
	state := make([]sessionState, c.Sessions)
	for i := range state {
		state[i] = sessionState{wrote: math.MaxInt64, read: math.MaxInt64}
	}

	order, begin := c.byLevel(func(e *Event) bool { return e.provenLength() > 0 || e.isEndAnswer() })
	for level := len(begin) - 2; level >= 0; level-- {
		bucket := order[begin[level]:begin[level+1]]
		if level == 0 || level == len(begin)-2 { // these buckets hold many lengths
			slices.SortFunc(bucket, func(a, b int32) int {
				return cmp.Compare(c.h.Events[b].provenLength(), c.h.Events[a].provenLength())
			})
		}
		for len(bucket) > 0 {
			n := 1
			for n < len(bucket) && c.h.Events[bucket[n]].provenLength() == c.h.Events[bucket[0]].provenLength() {
				n++
			}
			c.checkLength(state, session, bucket[:n])
			bucket = bucket[n:]
		}
	}
}

// checkLength checks the events that prove one log length. All events that prove a longer log must already be in
// state.
func (c *checker) checkLength(state []sessionState, session []int, events []int32) {
	for _, i := range events {
		e := &c.h.Events[i]
		n := session[e.Conn]
		if n == noEvent || !e.isEndAnswer() {
			continue
		}
		s := &state[n]
		if s.wrote < e.Start {
			c.addViolation(ReadYourWrites, []int{int(s.wroteBy), int(i)}, "the client was told that the log ends at %d", e.Next)
		}
		if s.read < e.Start {
			c.addViolation(MonotonicReads, []int{int(s.readBy), int(i)}, "the client was told that the log ends at %d", e.Next)
		}
	}
	for _, i := range events {
		e := &c.h.Events[i]
		n := session[e.Conn]
		if n == noEvent || e.provenLength() == 0 {
			continue
		}
		s := &state[n]
		if e.Op == Produce && e.End < s.wrote {
			s.wrote, s.wroteBy = e.End, i
		}
		if e.Op != Produce && e.End < s.read {
			s.read, s.readBy = e.End, i
		}
	}
}

// byLevel does a counting sort of the events that satisfy the predicate, by the log length that they prove. The
// events of level l are order[begin[l]:begin[l+1]].
func (c *checker) byLevel(want func(*Event) bool) (order []int32, begin []int) {
	begin = make([]int, len(c.log.Records)+3)
	for i := range c.h.Events {
		if e := &c.h.Events[i]; want(e) {
			begin[c.level(e.provenLength())+1]++
		}
	}
	for l := 1; l < len(begin); l++ {
		begin[l] += begin[l-1]
	}
	order = make([]int32, begin[len(begin)-1])
	at := slices.Clone(begin)
	for i := range c.h.Events {
		if e := &c.h.Events[i]; want(e) {
			l := c.level(e.provenLength())
			order[at[l]] = int32(i)
			at[l]++
		}
	}
	return order, begin
}
