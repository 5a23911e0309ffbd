package export

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sort"

	"github.com/logd-io/logd/internal/wire/record"
)

// ErrGap reports that a batch begins after a record that the export needs.
var ErrGap = errors.New("a record is missing")

type offsetRange struct{ from, to record.Offset }

// pinned returns the sorted ranges within [First, Floor) in which any of the sorted consumers has jobs.
func (t *Topic) pinned(consumers []Consumer) []offsetRange {
	var all []offsetRange
	i := sort.Search(len(consumers), func(i int) bool { return consumers[i].Topic >= t.Name })
	for ; t.First < t.Floor && i < len(consumers) && consumers[i].Topic == t.Name; i++ {
		for j := range consumers[i].Rows {
			if r := (offsetRange{max(j.Offset, t.First), min(j.End(), t.Floor)}); r.from < r.to {
				all = append(all, r)
			}
		}
	}
	slices.SortFunc(all, func(a, b offsetRange) int { return cmp.Compare(a.from, b.from) })
	joined := all[:0]
	for _, r := range all {
		if n := len(joined) - 1; n >= 0 && joined[n].to >= r.from {
			joined[n].to = max(joined[n].to, r.to)
		} else {
			joined = append(joined, r)
		}
	}
	return joined
}

// Span returns the smallest range of offsets with all records that an export of these consumers has of t.
func (t *Topic) Span(consumers []Consumer) (first, next record.Offset) {
	p := newPendingTopic(*t, consumers)
	next = t.Next
	if n := len(t.Gaps); n > 0 && t.Gaps[n-1].To == next {
		next = max(p.First, t.Gaps[n-1].From)
	}
	if n := len(p.pins); n > 0 && t.Floor >= next {
		return p.First, p.pins[n-1].to
	}
	return p.First, next
}

// pendingTopic is what is still to come of a topic. First is the next such offset.
type pendingTopic struct {
	Topic
	pins []offsetRange
}

func newPendingTopic(t Topic, consumers []Consumer) pendingTopic {
	p := pendingTopic{t, t.pinned(consumers)}
	p.advance(0)
	return p
}

// consecutive returns how many of the next n offsets may come as one batch.
func (p *pendingTopic) consecutive(n record.Offset) record.Offset {
	if ahead := p.Gaps.Within(p.First, p.Next); ahead != nil {
		n = min(n, ahead[0].From-p.First)
	}
	if len(p.pins) == 0 {
		return min(n, p.Next-p.First)
	}
	return min(n, p.pins[0].to-p.First)
}

func (p *pendingTopic) advance(n record.Offset) {
	p.First += n
	if len(p.pins) > 0 && p.First == p.pins[0].to {
		p.pins = p.pins[1:]
	}
	if len(p.pins) > 0 {
		p.First = max(p.First, p.pins[0].from)
	} else {
		p.First = p.Gaps.Pass(max(p.First, p.Floor))
	}
}

const placeholdersPerBatch = 1000

// Select writes those records of a batch that the export needs next. Unlike Batch, it drops the others. A batch without
// Records is a hole. Jobs that need one below the floor get placeholders: they are compacted, or outdated in a mirror's copy.
func (x *Writer) Select(e Batch) (written uint64, _ error) {
	number, known := x.topicNumbers[e.Topic]
	if !known {
		return 0, x.Batch(&e)
	}
	p := &x.remaining[number]
	end := e.FirstOffset + record.Offset(e.Count)
	at := e.FirstOffset
	rest := e.Records
	for p.First < min(end, p.Next) {
		// Going on would write the batch's records under the offsets of the missing ones.
		if p.First < at {
			return written, fmt.Errorf("%w: offset %d where %d must come next in topic %q", ErrGap, at, p.First, p.Name)
		}
		for ; at < p.First && len(rest) > 0; at++ {
			_, rest, _ = record.Cut(rest)
		}
		piece := Batch{e.Topic, p.First, uint32(end - p.First), e.Timestamp, rest}
		if len(e.Records) == 0 && p.First < p.Floor {
			piece.Count = min(piece.Count, placeholdersPerBatch)
			piece.Records = bytes.Repeat(record.AppendToBatch(nil, record.Placeholder), int(piece.Count))
		}
		piece.Cut(p.First + p.consecutive(end-p.First))
		if err := x.Batch(&piece); err != nil {
			return written, err
		}
		written += uint64(piece.Count)
	}
	return written, nil
}
