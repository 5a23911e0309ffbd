package catalog

import (
	"context"
	"errors"
	"math"

	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/record"
)

// This file counts a partition's records backwards, to find its last records and the end of a range.

// ErrUnfinished reports that a search has used up its share of work. It keeps its progress, so the caller repeats the call at once.
var ErrUnfinished = errors.New("the search is unfinished")

// countdownBytes is how much a search reads before it checks that its caller is still there, or sends it a heartbeat.
const countdownBytes = 16 << 20

// Countdown is a search for the offset that lies so many plain or committed records before another.
type Countdown struct {
	Offset record.Offset // the search has come down to here
	Left   uint64        // the records that it has yet to pass
}

// CountDown continues c until no record is left, or it has reached the lowest offset of t, as EstimateLowest has that. It returns
// how many bytes it has read. After an error it can be repeated.
func (rs *Records) CountDown(ctx context.Context, t Topic, c *Countdown) (read int, _ error) {
	for ctx.Err() == nil {
		budget := countdownBytes
		err := rs.countWithin(t, c, &budget)
		read += countdownBytes - budget
		if !errors.Is(err, ErrUnfinished) {
			return read, err
		}
	}
	return read, context.Cause(ctx)
}

// Last returns the finished countdown of the last n records of t. It waits for the bucket.
func (rs *Records) Last(ctx context.Context, t Topic, n uint64) (Countdown, error) {
	c := Countdown{Offset: t.Next, Left: n}
	_, err := pack.Await(ctx, pack.MaxWait, func() (int, error) { return rs.CountDown(ctx, t.NoWait(), &c) })
	return c, err
}

// Count returns how many records t has in the offsets [from, to), of which from must be readable. Holes are no records, so it may
// have to read. Once ctx has ended, or if records are unreadable or evicted, the other offsets count, and isBound is true. The same
// holds for open records.
func (rs *Records) Count(ctx context.Context, t Topic, from, to record.Offset) (count uint64, isBound bool) {
	to = min(to, t.Next)
	if from >= to {
		return 0, false
	}
	t = t.with(pack.NoRequest)
	c := Countdown{Offset: to, Left: math.MaxUint64}
	err := rs.countDownTo(t, from, &c, new(0)) // this much needs no read
	for errors.Is(err, ErrUnfinished) && ctx.Err() == nil {
		err = rs.countDownTo(t, from, &c, new(countdownBytes))
	}
	var unknown uint64
	if err != nil {
		unknown = t.Gaps().Count(from, c.Offset)
	}
	for open := range t.Transactions.Open.From(c.Offset) {
		if open.From >= to {
			break
		}
		unknown += uint64(min(open.To, to) - max(open.From, c.Offset))
	}
	return math.MaxUint64 - c.Left + unknown, unknown > 0
}

// countWithin is CountDown, but takes the bytes that it reads from budget, and returns ErrUnfinished when that is spent.
func (rs *Records) countWithin(t Topic, c *Countdown, budget *int) error {
	if c.Left == 0 || c.Offset == 0 {
		return nil
	}
	lowest, err := rs.EstimateLowest(t)
	if err != nil {
		return err
	}
	return rs.countDownTo(t, lowest, c, budget)
}

func (rs *Records) countDownTo(t Topic, lowest record.Offset, c *Countdown, budget *int) error {
	var visibility manifest.Visibility
	var denseFrom record.Offset
	err := rs.c.withView(&t, func(v *View) (err error) {
		visibility = t.Topic.Visibility(&v.Manifest)
		denseFrom, err = rs.denseFrom(v, &t)
		return err
	})
	for err == nil && c.Left > 0 && c.Offset > lowest {
		skipped := lastSkipped(visibility, t.Gaps(), c.Offset)
		from := max(skipped.To, lowest)
		switch {
		case from >= c.Offset:
			c.Offset = max(skipped.From, lowest)
		case c.Offset > denseFrom:
			c.pass(max(from, denseFrom))
		default:
			err = rs.countByReading(t.WithOpen(), from, c, budget)
		}
	}
	return err
}

// pass counts the offsets from an offset up to c.Offset, all of which have a record.
func (c *Countdown) pass(from record.Offset) {
	n := min(c.Left, uint64(c.Offset-from))
	c.Offset -= record.Offset(n)
	c.Left -= n
}

// lastSkipped returns the last range that begins before an offset, and is known without a read to have no record that counts.
func lastSkipped(v manifest.Visibility, gaps record.Gaps, before record.Offset) manifest.Range {
	last := v.LastHidden(before)
	for _, g := range gaps {
		if g.From < before && g.To > last.To {
			last = manifest.Range{From: g.From, To: g.To}
		}
	}
	return last
}

// denseFrom returns the offset from which t has no holes but those that lastSkipped knows. Compaction and purges leave theirs
// only in packs, but a mirror also appends its source's to the log.
func (rs *Records) denseFrom(v *View, t *Topic) (record.Offset, error) {
	switch {
	case !t.AllowsHoles():
		return 0, nil
	case t.Origin.ID != 0:
		return t.Next, nil
	}
	p, err := rs.seekIn(v, t, max(v.Packed, v.Lowest, t.Floor), anyTime)
	return p.offset, err
}

// countByReading continues c down to an offset. No open record lies in between.
func (rs *Records) countByReading(t Topic, from record.Offset, c *Countdown, budget *int) error {
	m := newMerge(rs.c, true)
	p := m.addAtOffset(t, c.Offset, t.PositionAfter)
	p.lowest = from
	m.move(p, p.offset, p.head)
	for m.hasUnread(p) {
		if *budget <= 0 {
			return ErrUnfinished
		}
		before := m.readBytes
		// Mostly a few records suffice, so the steps begin small.
		if err := m.step(p, min(max(before, minStepBytes), maxStepBytes), noRank); err != nil {
			return err
		}
		*budget -= m.readBytes - before
		for b, ok := m.takeFinal(); ok; b, ok = m.takeFinal() {
			c.Offset = b.Next()
			c.pass(b.First)
			if c.Left == 0 {
				return nil
			}
		}
		c.Offset = p.offset
	}
	c.Offset = from // retention may have deleted the rest
	return nil
}

// RangeEnd returns the offset at which a range of all of t ends. It follows the last plain or committed record, since a range that
// ended earlier would lack an acknowledged one. If only open and aborted records follow the stable offset, it is that.
func (rs *Records) RangeEnd(t Topic) (record.Offset, error) {
	last, exists, err := rs.lastDecided(t, t.ReadEnd())
	if !exists {
		return t.ReadEnd(), err
	}
	return last + 1, nil
}

// rangeEndOfAll is RangeEnd for all partitions, as a position. An open record of one holds back the later records of the others.
func (rs *Records) rangeEndOfAll(partitions []Topic) (record.Position, error) {
	end := StablePosition(partitions)
	for _, t := range partitions {
		if t.PositionAfter <= end {
			continue
		}
		from, err := rs.OffsetFrom(t, end)
		if err != nil {
			return 0, err
		}
		last, exists, err := rs.lastDecided(t, from)
		if err != nil {
			return 0, err
		}
		if !exists {
			continue
		}
		position, _, err := rs.Locate(t, last)
		if err != nil {
			return 0, err
		}
		end = max(end, position+1)
	}
	return end, nil
}

// lastDecided returns the last plain or committed record of t from an offset on.
func (rs *Records) lastDecided(t Topic, from record.Offset) (_ record.Offset, exists bool, _ error) {
	if from >= t.Next {
		return 0, false, nil
	}
	c := Countdown{Offset: t.Next, Left: 1}
	err := rs.countDownTo(t, from, &c, new(math.MaxInt)) // only records use up a budget, and the first ends the search
	return c.Offset, c.Left == 0, err
}
