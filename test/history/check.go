package history

import (
	"errors"
	"fmt"
	"io"
	"strings"
)

// Rule is a promise that a history can contradict.
type Rule string

// The rules, as the package comment explains them.
const (
	Acknowledged   Rule = "acknowledged"
	Once           Rule = "once"
	SameOffset     Rule = "same-offset"
	NotSent        Rule = "not-sent"
	Stranger       Rule = "stranger"
	RealTime       Rule = "real-time"
	Linearizable   Rule = "linearizable"
	Producer       Rule = "producer"
	Stream         Rule = "stream"
	Content        Rule = "content"
	Unseen         Rule = "unseen"
	ReadYourWrites Rule = "read-your-writes"
	MonotonicReads Rule = "monotonic-reads"
	Range          Rule = "range"
	Nodes          Rule = "nodes"
	Condition      Rule = "condition"
	Atomic         Rule = "atomic"
	Causal         Rule = "causal"
	Redelivered    Rule = "redelivered"
	Skipped        Rule = "skipped"
	ExactlyOnce    Rule = "exactly-once"
	Early          Rule = "early"
	Leased         Rule = "leased"
	Attempts       Rule = "attempts"
	Dead           Rule = "dead"
	KeyOrder       Rule = "key-order"
	InFlight       Rule = "in-flight"
)

// Violation is a part of a history that contradicts a rule.
type Violation struct {
	Rule   Rule
	Why    string
	Events []int // the events involved, as indexes of History.Events
}

// Report holds the findings of a check, and counts of what it examined.
type Report struct {
	h     *History
	topic string // the topic that is being checked
	index []int  // the indexes of its events in h; nil: the same indexes

	// Violations holds the first few violations of each rule. Count counts all of them.
	Violations []Violation
	Count      map[Rule]int

	Records    int // in the log
	Acked      int // produces acknowledged
	Unknown    int // produces of unknown outcome
	Refused    int // produces that certainly had no effect
	Reads      int // records read one at a time
	Linear     int // linearizable reads and answers about the end
	EndAnswers int // answers that say where the log ends
	Streams    int // ConsumeStreams
	Delivered  int // records they delivered
	Sessions   int
	Topics     int
	Batches    int // calls of ProduceBatch
	Conditions int // conditional produces
	Conflicts  int // conditional produces that met a conflict
	Taken      int // deliveries by cursors and queues
	Outputs    int // outputs appended by a call that also marks an input as done
	Leases     int // those that were checked
}

// maxViolationsPerRule is how many violations of one rule a report keeps. One fault often causes many.
const maxViolationsPerRule = 5

func (r *Report) addViolation(rule Rule, events []int, format string, args ...any) {
	r.Count[rule]++
	if r.Count[rule] <= maxViolationsPerRule {
		why := fmt.Sprintf(format, args...)
		if r.topic != "" {
			why = "in " + r.topic + ": " + why
		}
		if r.index != nil {
			for n, i := range events {
				events[n] = r.index[i]
			}
		}
		r.Violations = append(r.Violations, Violation{Rule: rule, Why: why, Events: events})
	}
}

// Err returns an error that lists the kept violations, or nil if there are none.
func (r *Report) Err() error {
	if len(r.Violations) == 0 {
		return nil
	}
	var b strings.Builder
	r.print(&b)
	return errors.New(strings.TrimSuffix(b.String(), "\n"))
}

// Print writes the figures and the violations, with the events of each.
func (r *Report) Print(w io.Writer) error {
	_, err := fmt.Fprintln(w, r)
	if err == nil && len(r.Violations) > 0 {
		var b strings.Builder
		r.print(&b)
		_, err = io.WriteString(w, b.String())
	}
	return err
}

func (r *Report) print(b *strings.Builder) {
	for _, v := range r.Violations {
		fmt.Fprintf(b, "%s: %s\n", v.Rule, v.Why)
		for _, i := range v.Events {
			fmt.Fprintf(b, "    %s\n", r.h.Format(&r.h.Events[i]))
		}
	}
	for rule, n := range r.Count {
		if n > maxViolationsPerRule {
			fmt.Fprintf(b, "%s: %d in all\n", rule, n)
		}
	}
}

func (r *Report) String() string {
	n := 0
	for _, c := range r.Count {
		n += c
	}
	return fmt.Sprintf("%d records in the log (%d acknowledged, %d unknown, %d refused), %d read singly and %d by %d streams, %d answers about the end, %d linearizable, %d sessions, %d topics, %d batches, %d conditions with %d conflicts, %d taken by consumers with %d outputs and %d leases: %d violations",
		r.Records, r.Acked, r.Unknown, r.Refused, r.Reads, r.Delivered, r.Streams, r.EndAnswers, r.Linear, r.Sessions, r.Topics, r.Batches, r.Conditions, r.Conflicts, r.Taken, r.Outputs, r.Leases, n)
}

// checker holds the state for checking the history of one topic.
type checker struct {
	*Report
	h    *History
	log  *Log
	next uint64 // log.Next()

	owner []int32 // by index in log.Records: the produce that sent the record, or noEvent
	sent  []int64 // by index in log.Records: when the record was first sent
	// matchedOffsets maps the event index of an unacknowledged produce to the offset of its record, which is identified
	// by its content. It is not used for a produce with the same content as another.
	matchedOffsets map[int32]uint64
	ambiguous      map[int32]bool // unacknowledged produces with the same content as another
}

// noEvent is the event index that means "no event".
const noEvent = -1

// Check checks all events and logs of h against each other. For one topic it takes time and memory in
// proportion to the number of events and records.
func Check(h *History) *Report {
	topics := h.Topics()
	r := &Report{h: h, Count: map[Rule]int{}, Topics: len(topics)}
	a := &crossTopicChecker{Report: r, topics: map[string]*checker{}, siblings: map[location][]location{}}
	for _, topic := range topics {
		part := h
		if len(topics) > 1 {
			part, r.index = h.Of(topic)
		}
		r.topic = topic
		a.topics[topic] = r.check(part)
	}
	r.topic, r.index = "", nil
	a.checkBatches()
	a.checkConsumers()
	if len(topics) > 1 || r.Batches > 0 {
		a.checkSessions()
	}
	return r
}

// check checks the history of one topic and adds the findings to r.
func (r *Report) check(h *History) *checker {
	c := &checker{Report: r, h: h, log: &Log{}, matchedOffsets: map[int32]uint64{}, ambiguous: map[int32]bool{}}
	if len(h.Logs) > 0 {
		c.log = &h.Logs[0]
	}
	c.next = c.log.Next()
	r.Records += len(c.log.Records)
	c.count()
	c.checkNodes()
	c.matchRecords()
	c.checkRanges()
	c.checkContents()
	c.checkOrder()
	c.checkStreams()
	c.checkProducers()
	c.checkSessions()
	c.checkConditions()
	return c
}

func (c *checker) count() {
	for i := range c.h.Events {
		e := &c.h.Events[i]
		switch {
		case e.Op == Produce && e.Outcome == OK:
			c.Acked++
		case e.Op == Produce && e.Outcome == Refused:
			c.Refused++
		case e.Op == Produce:
			c.Unknown++
		case e.Op == Deliver:
			c.Delivered++
		case e.Op == Open:
			c.Streams++
		case e.Op == Consume && e.Outcome == OK:
			c.Reads++
		}
		if e.isEndAnswer() {
			c.EndAnswers++
		}
		if e.Linear && (e.Outcome == OK || e.isEndAnswer()) {
			c.Linear++
		}
	}
}

// checkNodes compares every node's log with the first.
func (c *checker) checkNodes() {
	if len(c.h.Logs) == 0 {
		return
	}
	for _, l := range c.h.Logs[1:] {
		if l.Next() != c.next {
			c.addViolation(Nodes, nil, "%s ends at %d and %s at %d", c.log.Node, c.next, l.Node, l.Next())
		}
		for at := max(l.Base, c.log.Base); at < min(l.Next(), c.next); at++ {
			if a, b := c.log.Records[at-c.log.Base], l.Records[at-l.Base]; a != b {
				c.addViolation(Nodes, nil, "at %d %s has %016x of time %d and %s %016x of time %d", at, c.log.Node, a.Sum, a.Time, l.Node, b.Sum, b.Time)
			}
		}
	}
}

// recordAt returns the record at the given offset and its index in c.log.Records. ok is false if the
// log lacks the record.
func (c *checker) recordAt(off uint64) (r Record, idx int, ok bool) {
	if off < c.log.Base || off >= c.next {
		return Record{}, 0, false
	}
	idx = int(off - c.log.Base)
	return c.log.Records[idx], idx, true
}

// level returns the bucket for a log length. Lengths up to log.Base share bucket 0, and lengths beyond the end of the
// log share the last bucket.
func (c *checker) level(length uint64) int {
	if length < c.log.Base {
		return 0
	}
	return int(min(length-c.log.Base, uint64(len(c.log.Records))+1))
}

// checkRanges checks each answer by itself, and the range of offsets that it reports.
func (c *checker) checkRanges() {
	for i := range c.h.Events {
		e := &c.h.Events[i]
		if k := e.provenLength(); k > c.next && e.Op != Produce {
			c.addViolation(Unseen, []int{i}, "an answer implies that the log reaches %d, but it ends at %d", k, c.next)
		}
		switch {
		case e.Op == Consume && e.Outcome == OK && e.Offset != e.Asked:
			c.addViolation(Range, []int{i}, "got the record at %d, requested %d", e.Offset, e.Asked)
		case e.Outcome == OutOfRange && e.Asked >= e.Lowest && (e.Asked < e.Next || e.Op == Open && e.Asked == e.Next):
			c.addViolation(Range, []int{i}, "offset %d was refused, but is valid for the reported range", e.Asked)
		case e.isEndAnswer() && e.Outcome != PositionUnknown && (e.Lowest > e.Next || e.Lowest > c.log.Base && len(c.h.Logs) > 0):
			c.addViolation(Range, []int{i}, "an answer says that the log begins at %d, but it begins at %d", e.Lowest, c.log.Base)
		}
	}
}

// checkContents compares every record that a client read with the record in the log. If the log lacks that offset, it
// compares the record with the one that the first reader got.
func (c *checker) checkContents() {
	beyond := map[uint64]int{} // offset → first reader
	first := make([]int32, len(c.log.Records))
	for i := range c.h.Events {
		e := &c.h.Events[i]
		if e.Op != Consume && e.Op != Deliver && e.Op != Take || e.Outcome != OK {
			continue
		}
		rec, idx, ok := c.recordAt(e.Offset)
		if !ok {
			switch j, seen := beyond[e.Offset]; {
			case !seen:
				beyond[e.Offset] = i
			case c.h.Events[j].Sum != e.Sum || c.h.Events[j].Time != e.Time:
				c.addViolation(Content, []int{j, i}, "two readers saw different records at %d", e.Offset)
			}
			continue
		}
		if rec.Sum == e.Sum && rec.Time == e.Time {
			if first[idx] == 0 {
				first[idx] = int32(i) + 1
			}
			continue
		}
		events := []int{i}
		if j := first[idx]; j != 0 {
			events = append(events, int(j)-1)
		}
		if j := c.owner[idx]; j != noEvent {
			events = append(events, int(j))
		}
		c.addViolation(Content, events, "at %d the log has %016x of time %d, and %016x of time %d was read", e.Offset, rec.Sum, rec.Time, e.Sum, e.Time)
	}
}
