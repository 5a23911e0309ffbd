// Package plant injects violations into clean histories. Each Plant is one kind of violation, as small as possible,
// and leaves the rest of the history consistent. A checker must catch them all. If a history lacks the events that a
// Plant needs, a clean check of that history proves little.
package plant

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/logd-io/logd/test/history"
)

// Plant is one kind of violation.
type Plant struct {
	Name string
	Rule history.Rule // the checker must report this rule, and may report others too
	// Into injects the violation at a random point of h. It returns false if h has no suitable events.
	Into func(h *history.History, rng *rand.Rand) bool
}

// Check injects the violation into a copy of a clean history. It returns an error if the history has no suitable
// events or the checker misses the violation.
func (p Plant) Check(clean *history.History) error {
	h := clean.Clone()
	seed := rand.Uint64()
	if !p.Into(h, rand.New(rand.NewPCG(seed, 0))) {
		return fmt.Errorf("seed %d: the history has no suitable events for: %s", seed, p.Name)
	}
	if report := history.Check(h); report.Count[p.Rule] == 0 {
		return errors.Join(fmt.Errorf("seed %d: the checker missed: %s", seed, p.Name), report.Err())
	}
	return nil
}

// All lists every kind of violation.
var All = []Plant{
	{"an acknowledged record is lost", history.Acknowledged, lost},
	{"an acknowledged record has different content", history.Acknowledged, wrongContent},
	{"a record is in the log twice", history.Once, twice},
	{"a request id is acknowledged at two offsets", history.Once, twoOffsets},
	{"an offset is acknowledged to two sends", history.SameOffset, sameOffset},
	{"two sends of one content are acknowledged at one offset", history.SameOffset, sameOffsetAndContent},
	{"a refused record is in the log", history.NotSent, notSent},
	{"a record that no client sent", history.Stranger, unsentRecord},
	{"two records are in the log against their real-time order", history.RealTime, inversion},
	{"a record is read before it was sent", history.RealTime, readBeforeSend},
	{"a linearizable read misses an acknowledged record", history.Linearizable, staleLinear},
	{"a produce stream out of order", history.Producer, reordered},
	{"a produce stream with a hole", history.Producer, hole},
	{"a gap in a stream", history.Stream, gap},
	{"a repetition in a stream", history.Stream, repetition},
	{"two readers see different records at one offset", history.Content, changedValue},
	{"a record's timestamp changes", history.Content, changedTime},
	{"an answer reports a record that the log lacks", history.Unseen, unseen},
	{"a session sees the log end before its own write", history.ReadYourWrites, endBeforeWrite},
	{"a session's own write is out of range", history.ReadYourWrites, writeOutOfRange},
	{"a session goes back between proxies", history.MonotonicReads, backBetweenProxies},
	{"a read of an existing offset is refused", history.Range, contradiction},
	{"a node's log differs", history.Nodes, nodeDiffers},
	{"a node's log is shorter", history.Nodes, nodeShorter},
}

// pick returns the index of a random event that satisfies the predicate, or false if there is none.
func pick(h *history.History, rng *rand.Rand, match func(e *history.Event) bool) (int, bool) {
	if len(h.Events) == 0 {
		return 0, false
	}
	from := rng.IntN(len(h.Events))
	for n := range h.Events {
		if i := (from + n) % len(h.Events); match(&h.Events[i]) {
			return i, true
		}
	}
	return 0, false
}

func isAcked(e *history.Event) bool { return e.Op == history.Produce && e.Outcome == history.OK }

func isPlainAck(e *history.Event) bool { return isAcked(e) && e.Key == 0 && e.Stream == 0 }

func isRead(e *history.Event) bool {
	return (e.Op == history.Consume || e.Op == history.Deliver) && e.Outcome == history.OK
}

func next(h *history.History) uint64 { return h.Logs[0].Next() }

func eachLog(h *history.History, do func(*history.Log)) bool {
	for i := range h.Logs {
		do(&h.Logs[i])
	}
	return len(h.Logs) > 0
}

// rewrite replaces the record at the given offset with rec, in every log and for every reader.
func rewrite(h *history.History, off uint64, rec history.Record) {
	eachLog(h, func(l *history.Log) { l.Records[off-l.Base] = rec })
	for i := range h.Events {
		if e := &h.Events[i]; isRead(e) && e.Offset == off {
			e.Sum, e.Time = rec.Sum, rec.Time
		}
	}
}

// swap exchanges two acknowledged records, in every log and for every client.
func swap(h *history.History, a, b *history.Event) {
	l := &h.Logs[0]
	ra, rb := l.Records[a.Offset-l.Base], l.Records[b.Offset-l.Base]
	rewrite(h, a.Offset, rb)
	rewrite(h, b.Offset, ra)
	a.Offset, b.Offset = b.Offset, a.Offset
}

func lost(h *history.History, _ *rand.Rand) bool {
	return eachLog(h, func(l *history.Log) { l.Records = l.Records[:len(l.Records)-1] })
}

func wrongContent(h *history.History, rng *rand.Rand) bool {
	i, ok := pick(h, rng, isAcked)
	if ok {
		e := &h.Events[i]
		rewrite(h, e.Offset, history.Record{Sum: e.Sum ^ 1, Time: h.Logs[0].Records[e.Offset-h.Logs[0].Base].Time})
	}
	return ok
}

func twice(h *history.History, rng *rand.Rand) bool {
	i, ok := pick(h, rng, isAcked)
	return ok && eachLog(h, func(l *history.Log) {
		l.Records = append(l.Records, l.Records[h.Events[i].Offset-l.Base])
	})
}

func twoOffsets(h *history.History, rng *rand.Rand) bool {
	i, ok := pick(h, rng, func(e *history.Event) bool { return isAcked(e) && e.Key != 0 && e.Offset > 0 })
	if ok {
		again := h.Events[i]
		again.Offset--
		h.Events = append(h.Events, again)
	}
	return ok
}

func sameOffset(h *history.History, rng *rand.Rand) bool {
	i, ok := pick(h, rng, isPlainAck)
	if !ok {
		return false
	}
	j, ok := pick(h, rng, func(e *history.Event) bool { return isAcked(e) && e.Key == 0 && e != &h.Events[i] })
	if ok {
		h.Events[i].Offset = h.Events[j].Offset
	}
	return ok
}

func sameOffsetAndContent(h *history.History, rng *rand.Rand) bool {
	i, ok := pick(h, rng, isPlainAck)
	if ok {
		h.Events = append(h.Events, h.Events[i])
	}
	return ok
}

func notSent(h *history.History, rng *rand.Rand) bool {
	i, ok := pick(h, rng, isPlainAck)
	if ok {
		h.Events[i].Outcome = history.Refused
	}
	return ok
}

func unsentRecord(h *history.History, rng *rand.Rand) bool {
	rec := history.Record{Sum: rng.Uint64(), Time: 1}
	return eachLog(h, func(l *history.Log) { l.Records = append(l.Records, rec) })
}

func inversion(h *history.History, rng *rand.Rand) bool {
	i, ok := pick(h, rng, isPlainAck)
	if !ok {
		return false
	}
	a := &h.Events[i]
	j, ok := pick(h, rng, func(b *history.Event) bool { return isPlainAck(b) && (b.Start > a.End || b.End < a.Start) })
	if ok {
		swap(h, a, &h.Events[j])
	}
	return ok
}

func readBeforeSend(h *history.History, rng *rand.Rand) bool {
	sent := map[uint64]int64{}
	for i := range h.Events {
		if e := &h.Events[i]; isPlainAck(e) {
			sent[e.Offset] = e.Start
		}
	}
	i, ok := pick(h, rng, func(e *history.Event) bool { return isRead(e) && !e.Linear && sent[e.Offset] > 0 })
	if ok {
		e := &h.Events[i]
		e.End = sent[e.Offset] - 1
		e.Start = min(e.Start, e.End)
	}
	return ok
}

func staleLinear(h *history.History, rng *rand.Rand) bool {
	ackedAt := map[uint64]int64{}
	for i := range h.Events {
		if e := &h.Events[i]; isPlainAck(e) {
			ackedAt[e.Offset] = e.End
		}
	}
	i, ok := pick(h, rng, func(e *history.Event) bool {
		at, known := ackedAt[e.Offset]
		return e.Linear && isRead(e) && known && at < e.Start
	})
	if ok {
		outOfRange(&h.Events[i])
	}
	return ok
}

// outOfRange changes e to an answer that its record does not exist.
func outOfRange(e *history.Event) {
	e.Outcome = history.OutOfRange
	e.Lowest = 0
	e.Next = e.Offset
	e.Offset = 0
	e.Sum = 0
	e.Time = 0
}

// pickStreamPair returns two acknowledged records of one produce stream, the earlier one first.
func pickStreamPair(h *history.History, rng *rand.Rand) (a, b int, ok bool) {
	b, ok = pick(h, rng, func(e *history.Event) bool {
		if !isAcked(e) || e.Stream == 0 {
			return false
		}
		for a = range h.Events {
			if earlier := &h.Events[a]; earlier == e {
				return false
			} else if isAcked(earlier) && earlier.Stream == e.Stream {
				return true
			}
		}
		return false
	})
	return a, b, ok
}

func reordered(h *history.History, rng *rand.Rand) bool {
	a, b, ok := pickStreamPair(h, rng)
	if ok {
		swap(h, &h.Events[a], &h.Events[b])
	}
	return ok
}

func hole(h *history.History, rng *rand.Rand) bool {
	a, _, ok := pickStreamPair(h, rng)
	if !ok {
		return false
	}
	// The produce loses its acknowledgement, and another unacknowledged record takes its place.
	e := &h.Events[a]
	other := history.Event{Op: history.Produce, Conn: e.Conn, End: history.Forever, Sum: e.Sum ^ 1}
	rewrite(h, e.Offset, history.Record{Sum: other.Sum, Time: 1})
	e.Outcome = history.Unknown
	e.End = history.Forever
	e.Offset = 0
	h.Events = append(h.Events, other)
	return true
}

// pickInnerDelivery returns a delivery that is neither the first nor the last of its stream.
func pickInnerDelivery(h *history.History, rng *rand.Rand) (int, bool) {
	return pick(h, rng, func(e *history.Event) bool {
		before, after := false, false
		if e.Op != history.Deliver {
			return false
		}
		for i := range h.Events {
			if d := &h.Events[i]; d.Op == history.Deliver && d.Stream == e.Stream {
				before = before || d.Offset < e.Offset
				after = after || d.Offset > e.Offset
			}
		}
		return before && after
	})
}

func gap(h *history.History, rng *rand.Rand) bool {
	i, ok := pickInnerDelivery(h, rng)
	if ok {
		h.Events = slices.Delete(h.Events, i, i+1)
	}
	return ok
}

func repetition(h *history.History, rng *rand.Rand) bool {
	i, ok := pick(h, rng, func(e *history.Event) bool { return e.Op == history.Deliver })
	if ok {
		h.Events = slices.Insert(h.Events, i+1, h.Events[i])
	}
	return ok
}

func changedValue(h *history.History, rng *rand.Rand) bool {
	i, ok := pick(h, rng, isRead)
	if ok {
		h.Events[i].Sum ^= 1
	}
	return ok
}

func changedTime(h *history.History, rng *rand.Rand) bool {
	i, ok := pick(h, rng, isRead)
	if ok {
		h.Events[i].Time++
	}
	return ok
}

func unseen(h *history.History, rng *rand.Rand) bool {
	i, ok := pick(h, rng, func(e *history.Event) bool { return e.Op == history.Ends && e.Outcome == history.OK })
	if ok {
		h.Events[i].Next = next(h) + 1
	}
	return ok
}

// pickEndAnswer returns the indexes of two events of one session that satisfy the predicate: an earlier event, and an
// answer about the end of the log.
func pickEndAnswer(h *history.History, rng *rand.Rand, match func(before, e *history.Event) bool) (before, i int, ok bool) {
	i, ok = pick(h, rng, func(e *history.Event) bool {
		session := h.Conns[e.Conn].Session
		if session == "" || e.Op != history.Ends || e.Outcome != history.OK {
			return false
		}
		for before = range h.Events {
			b := &h.Events[before]
			if b.End < e.Start && h.Conns[b.Conn].Session == session && match(b, e) {
				return true
			}
		}
		return false
	})
	return before, i, ok
}

func endBeforeWrite(h *history.History, rng *rand.Rand) bool {
	b, i, ok := pickEndAnswer(h, rng, func(b, _ *history.Event) bool { return isAcked(b) })
	if ok {
		h.Events[i].Next = h.Events[b].Offset
	}
	return ok
}

func backBetweenProxies(h *history.History, rng *rand.Rand) bool {
	b, i, ok := pickEndAnswer(h, rng, func(b, e *history.Event) bool { return isRead(b) && b.Conn != e.Conn })
	if ok {
		h.Events[i].Next = h.Events[b].Offset
	}
	return ok
}

func writeOutOfRange(h *history.History, rng *rand.Rand) bool {
	type sessionOffset struct {
		session string
		offset  uint64
	}
	wrote := map[sessionOffset]int64{}
	for i := range h.Events {
		if e := &h.Events[i]; isPlainAck(e) {
			wrote[sessionOffset{h.Conns[e.Conn].Session, e.Offset}] = e.End
		}
	}
	i, ok := pick(h, rng, func(e *history.Event) bool {
		session := h.Conns[e.Conn].Session
		at, isOwn := wrote[sessionOffset{session, e.Offset}]
		return e.Op == history.Consume && isRead(e) && !e.Linear && session != "" && isOwn && at < e.Start
	})
	if ok {
		outOfRange(&h.Events[i])
	}
	return ok
}

func contradiction(h *history.History, rng *rand.Rand) bool {
	i, ok := pick(h, rng, func(e *history.Event) bool { return e.Op == history.Consume && isRead(e) })
	if ok {
		e := &h.Events[i]
		outOfRange(e)
		e.Next = e.Asked + 1
	}
	return ok
}

func nodeDiffers(h *history.History, rng *rand.Rand) bool {
	if len(h.Logs) < 2 {
		return false
	}
	l := &h.Logs[len(h.Logs)-1]
	l.Records[rng.IntN(len(l.Records))].Time++
	return true
}

func nodeShorter(h *history.History, _ *rand.Rand) bool {
	if len(h.Logs) < 2 {
		return false
	}
	l := &h.Logs[len(h.Logs)-1]
	l.Records = l.Records[:len(l.Records)-1]
	return true
}
