package kafka

import (
	"cmp"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
)

// batch is a batch in the log.
type batch struct {
	offset   int64
	attempts []Produce // those that may have appended it, earliest first
}

// has reports whether the log has the values at an offset.
func (p *Partition) has(offset int64, values ...string) bool {
	end := offset + int64(len(values))
	return offset >= 0 && end <= int64(len(p.Log)) && slices.Equal(p.Log[offset:end], values)
}

// checkProduces compares the produces with the log, and returns the log's batches.
func (r *Report) checkProduces(p *Partition) (batches []batch) {
	sent := map[string][]Produce{} // by the first value
	for _, c := range p.Produces {
		r.checkCode("Produce", c.Call)
		sent[c.Values[0]] = append(sent[c.Values[0]], c)
		if c.Code == 0 && !p.has(c.Offset, c.Values...) {
			r.addViolation(Acknowledged, "the log lacks %+v", c)
		}
	}
	copies := map[string]int{}
	for offset := int64(0); offset < int64(len(p.Log)); {
		value := p.Log[offset]
		all := sent[value]
		if len(all) == 0 || !p.has(offset, all[0].Values...) {
			r.addViolation(Whole, "no whole batch begins with %q at %d", value, offset)
			offset++
			continue
		}
		attempts := slices.DeleteFunc(slices.Clone(all), Produce.isRefused)
		slices.SortFunc(attempts, func(a, b Produce) int { return cmp.Compare(a.Start, b.Start) })
		copies[value]++
		switch n := copies[value]; {
		case n > len(all), n > 1 && all[0].Producer.ID >= 0:
			r.addViolation(Once, "offset %d has copy %d of %+v", offset, n, all)
		case n > len(attempts):
			r.addViolation(Refused, "offset %d has copy %d of %+v", offset, n, all)
		default:
			batches = append(batches, batch{offset, attempts})
		}
		offset += int64(len(all[0].Values))
	}
	return batches
}

func (r *Report) checkOrder(batches []batch) {
	sequences := map[Producer]int32{}
	previous := map[int]Produce{} // by connection
	for _, b := range batches {
		c := b.attempts[len(b.attempts)-1]
		if want := sequences[c.Producer]; c.Producer.ID >= 0 && c.Sequence != want {
			r.addViolation(Sequence, "offset %d should have sequence %d, but has %+v", b.offset, want, c)
		}
		sequences[c.Producer] = c.Sequence + int32(len(c.Values))
		if len(b.attempts) > 1 {
			continue // any of their connections may have appended it
		}
		if before := previous[c.Connection]; before.Start > c.Start {
			r.addViolation(Order, "%+v has overtaken %+v", before, c)
		}
		previous[c.Connection] = c
	}
}

// knownEnds returns the lengths of the log that responses have proved.
func knownEnds(p *Partition) timeline {
	var facts []fact
	for _, c := range p.Produces {
		facts = append(facts, fact{c.Call, c.Offset + int64(len(c.Values))})
	}
	for _, c := range p.Fetches {
		facts = append(facts, fact{c.Call, c.HighWatermark})
	}
	for _, c := range p.Ends {
		facts = append(facts, fact{c.Call, c.Offset})
	}
	return newTimeline(slices.DeleteFunc(facts, func(f fact) bool { return f.Code != 0 }))
}

// checkEnds checks that the appends and ListOffsets are linearizable.
func (r *Report) checkEnds(p *Partition, batches []batch, ends timeline) {
	isInBatch := map[int64]bool{}
	for _, b := range batches {
		first := b.attempts[0]
		if known := ends.before(first.Start); known > b.offset {
			r.addViolation(Unseen, "offset %d has %+v, but the log had reached %d before", b.offset, first, known)
		}
		for i := 1; i < len(first.Values); i++ {
			isInBatch[b.offset+int64(i)] = true
		}
	}
	for _, f := range ends.facts {
		if f.number > int64(len(p.Log)) {
			r.addViolation(Unseen, "%+v saw the end %d, but the log ends at %d", f.Call, f.number, len(p.Log))
		}
		if isInBatch[f.number] {
			r.addViolation(Whole, "%+v saw the end %d, which is within a batch", f.Call, f.number)
		}
	}
	for _, c := range p.Ends {
		r.checkCode("ListOffsets", c.Call)
		if known := ends.before(c.Start); c.Code == 0 && c.Offset < known {
			r.addViolation(StaleEnd, "the log had reached %d before %+v", known, c)
		}
	}
}

func (r *Report) checkFetches(p *Partition, ends timeline) {
	for _, c := range p.Fetches {
		r.checkCode("Fetch", c.Call)
		if known := ends.before(c.Start); c.Code == kerr.OffsetOutOfRange.Code && c.Offset <= known {
			r.addViolation(Absence, "the log had reached %d before %+v", known, c)
		}
		if c.Code == 0 && c.HighWatermark < c.Offset+int64(len(c.Records)) {
			r.addViolation(Watermark, "the high watermark is too low in %+v", c)
		}
		for i, got := range c.Records {
			if want := c.Offset + int64(i); got.Offset != want || !p.has(want, got.Value) {
				r.addViolation(Content, "%+v got %+v instead of the record at %d", c.Call, got, want)
				break
			}
		}
	}
}
