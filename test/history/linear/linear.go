// Package linear checks histories, or samples of them, with Porcupine. Porcupine searches for an order in which an
// append-only log could have done the operations one after the other. This check is independent of history.Check, and
// takes exponential time while history.Check takes linear time. The two must agree.
//
// The model's log appends a record and returns its offset. A read returns the record at an offset, or where the
// log ends. A read that is not linearizable may reflect any moment before its answer, because its only
// guarantee is that it saw committed data.
package linear

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/logd-io/logd/test/history"
)

// kind is what an operation does to the model.
type kind uint8

const (
	opAppend        kind = iota // appends a record; the client learned its offset
	opUnackedAppend             // appends a record; no client learned its offset
	opRead                      // reads the record at an offset
	opEnd                       // asks where the log ends
	opImpossible                // impossible for any log: one request at two offsets
)

type input struct {
	kind   kind
	offset uint64
	sum    uint64
}

// model returns a model of the log that starts at the base offset. Its states are slices of record sums. The
// parameter final is the log as read at the end. An append with an unknown offset may go only where the final log has
// its record. Any other step is a dead end, and there are too many dead ends to search.
func model(base uint64, final []history.Record) porcupine.Model {
	end := base + uint64(len(final))
	return porcupine.Model{
		Init: func() any { return []uint64(nil) },
		Step: func(state, in, _ any) (bool, any) {
			log := state.([]uint64)
			op := in.(input)
			next := base + uint64(len(log))
			switch op.kind {
			case opAppend:
				return op.offset == next, append(slices.Clip(log), op.sum)
			case opUnackedAppend:
				if next == end {
					return true, log // the append took effect beyond the window, or never
				}
				return next < end && final[next-base].Sum == op.sum, append(slices.Clip(log), op.sum)
			case opRead:
				return op.offset >= base && op.offset < next && log[op.offset-base] == op.sum, log
			case opEnd:
				return op.offset == next, log
			}
			return false, log
		},
		Equal: func(a, b any) bool { return slices.Equal(a.([]uint64), b.([]uint64)) },
		Hash: func(state any) uint64 {
			h := uint64(14695981039346656037)
			for _, sum := range state.([]uint64) {
				h = (h ^ sum) * 1099511628211
			}
			return h
		},
	}
}

// Check searches for a linearization of h's operations on the offsets [from, to) of the log. These are the appends,
// the reads, the answers that put the end of the log within [from, to], and reads of the log's final content. If h is
// linearizable, this part is linearizable by itself. Check also returns the number of operations.
func Check(h *history.History, from, to uint64, limit time.Duration) (porcupine.CheckResult, int) {
	ops := operations(h, from, to)
	log := &h.Logs[0]
	return porcupine.CheckOperationsTimeout(model(from, log.Records[from-log.Base:to-log.Base]), ops, limit), len(ops)
}

// forever is the return time of an operation that was never answered.
const forever = int64(history.Forever)

func operations(h *history.History, from, to uint64) []porcupine.Operation {
	log := &h.Logs[0]
	countBySum := map[uint64]int{} // number of records with each sum
	for off := from; off < to; off++ {
		countBySum[log.Records[off-log.Base].Sum]++
	}
	var ops []porcupine.Operation
	add := func(in input, call, ret int64) {
		ops = append(ops, porcupine.Operation{Input: in, Call: call, Return: ret})
	}
	type request struct{ key, sum uint64 }
	byKey := map[request]int{} // index in ops
	last := int64(0)
	for i := range h.Events {
		e := &h.Events[i]
		last = max(last, e.Start)
		if e.End != forever {
			last = max(last, e.End)
		}
		readStart := int64(-1) // before everything
		if e.Linear {
			readStart = e.Start
		}
		switch {
		case e.Op == history.Produce && e.Outcome != history.Refused:
			in := input{kind: opUnackedAppend, sum: e.Sum}
			ret := forever
			if e.Outcome == history.OK {
				in = input{kind: opAppend, sum: e.Sum, offset: e.Offset}
				ret = e.End
				if e.Offset < from || e.Offset >= to && to < log.Next() {
					continue
				}
			} else if countBySum[e.Sum] == 0 {
				continue
			}
			if e.Key != 0 {
				k := request{e.Key, e.Sum}
				if at, ok := byKey[k]; ok {
					if previous := ops[at].Input.(input); previous.kind == opAppend && in.kind == opAppend && previous.offset != in.offset {
						in.kind = opImpossible
						add(in, e.Start, ret)
						continue
					}
					ops[at] = merge(ops[at], in, e.Start, ret)
					continue
				}
				byKey[k] = len(ops)
			}
			add(in, e.Start, ret)
		case (e.Op == history.Consume || e.Op == history.Deliver) && e.Outcome == history.OK:
			if e.Offset >= from && (e.Offset < to || to == log.Next()) {
				add(input{kind: opRead, offset: e.Offset, sum: e.Sum}, readStart, e.End)
			}
		case e.Outcome == history.OutOfRange || e.Outcome == history.PositionUnknown || e.Op == history.Ends && e.Outcome == history.OK:
			if e.Next >= from && (e.Next <= to || to == log.Next()) {
				add(input{kind: opEnd, offset: e.Next}, readStart, e.End)
			}
		}
	}
	ops = dropUnmatched(ops, countBySum)
	// Read the final content after every answered operation has returned.
	for off := from; off < to; off++ {
		add(input{kind: opRead, offset: off, sum: log.Records[off-log.Base].Sum}, last+1, last+1)
	}
	add(input{kind: opEnd, offset: to}, last+1, last+1)
	return ops
}

// dropUnmatched drops the unacknowledged appends for which there is no record. Among appends with the same content, the
// first one sent can stand for any of the others.
func dropUnmatched(ops []porcupine.Operation, countBySum map[uint64]int) []porcupine.Operation {
	slices.SortStableFunc(ops, func(a, b porcupine.Operation) int { return cmp.Compare(a.Call, b.Call) })
	return slices.DeleteFunc(ops, func(op porcupine.Operation) bool {
		in := op.Input.(input)
		if in.kind != opUnackedAppend {
			return false
		}
		countBySum[in.sum]--
		return countBySum[in.sum] < 0
	})
}

// merge combines two tries of one request into one operation.
func merge(op porcupine.Operation, in input, call, ret int64) porcupine.Operation {
	op.Call = min(op.Call, call)
	op.Return = min(op.Return, ret)
	if in.kind == opAppend {
		op.Input = in
	}
	return op
}

// SampleCounts counts what Sample checked.
type SampleCounts struct {
	Windows, Ops int
	Unknown      int // windows that timed out
}

// Sample checks randomly placed windows, taking the topics of h in turn. width is the number of offsets per window.
// Sample fails on the first window that is not linearizable.
func Sample(h *history.History, rng *rand.Rand, windows int, width uint64, limit time.Duration) (s SampleCounts, err error) {
	parts := []*history.History{h}
	if topics := h.Topics(); len(topics) > 1 {
		parts = nil
		for _, topic := range topics {
			if part, _ := h.Of(topic); len(part.Logs) > 0 {
				parts = append(parts, part)
			}
		}
	}
	for i := range windows {
		h := parts[i%len(parts)]
		log := &h.Logs[0]
		width := min(width, uint64(len(log.Records)))
		from := log.Base + rng.Uint64N(log.Next()-log.Base-width+1)
		got, ops := Check(h, from, from+width, limit)
		s.Windows++
		s.Ops += ops
		switch got {
		case porcupine.Unknown:
			s.Unknown++
		case porcupine.Illegal:
			return s, fmt.Errorf("the history of the offsets [%d, %d) of topic %q has no order", from, from+width, cmp.Or(log.Topic, "default"))
		}
	}
	return s, nil
}
