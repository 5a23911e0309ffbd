package record

import (
	"fmt"
	"iter"
	"time"
)

// Gap is the offsets [From, To) that a partition has left out, since a restore or a failover may have lost their records.
type Gap struct{ From, To Offset }

// Gaps are the gaps of one partition. They ascend, do not touch, and are immutable. Most partitions have none.
type Gaps []Gap

const (
	// jumpRate is more offsets than a partition can give out in a second.
	jumpRate = 4_000_000
	// jumpEpoch is the start of 2025. Offsets then stay below 2^53, and so exact in JavaScript, until 2096.
	jumpEpoch = 1_735_689_600
	// MaxGapEnd leaves the offsets after a gap space to grow.
	MaxGapEnd = 1 << 62
)

// JumpTarget returns the offset at which partitions continue if nobody knows how many offsets they have given out.
//
// It rises faster than any partition grows, and depends only on the time. So it also lies beyond all that was written after an
// earlier jump, whichever backup that restore has used.
func JumpTarget(now time.Time) Offset {
	elapsed := max(now.Sub(time.Unix(jumpEpoch, 0)), time.Hour)
	return Offset(elapsed.Milliseconds()) * (jumpRate / 1000)
}

// AfterJump returns where a partition that ends at next continues. One that an operator has started beyond the target jumps by
// that many offsets instead.
func AfterJump(next, target Offset) Offset {
	if next < target {
		return target
	}
	return max(next, min(next+target, MaxGapEnd))
}

// Check returns an error unless the gaps are in order, and end at or below an offset.
func (gs Gaps) Check(end Offset) error {
	for i, g := range gs {
		if g.From >= g.To || g.To > end || i > 0 && g.From <= gs[i-1].To {
			return fmt.Errorf("the gap [%d, %d) is empty, out of order, or beyond offset %d", g.From, g.To, end)
		}
	}
	return nil
}

// Pass returns the end of the gap that has the offset, or else the offset itself.
func (gs Gaps) Pass(offset Offset) Offset {
	for _, g := range gs {
		if g.From <= offset && offset < g.To {
			return g.To
		}
	}
	return offset
}

// Has reports whether a gap has the offset.
func (gs Gaps) Has(offset Offset) bool { return gs.Pass(offset) != offset }

// Within returns the parts of the gaps that lie in [from, to).
func (gs Gaps) Within(from, to Offset) (parts Gaps) {
	for _, g := range gs {
		if part := (Gap{max(g.From, from), min(g.To, to)}); part.From < part.To {
			parts = append(parts, part)
		}
	}
	return parts
}

// Outside yields the ranges of [from, to) that lie in no gap.
func (gs Gaps) Outside(from, to Offset) iter.Seq2[Offset, Offset] {
	return func(yield func(from, to Offset) bool) {
		at := from
		for _, g := range gs {
			if end := min(g.From, to); at < end && !yield(at, end) {
				return
			}
			at = max(at, g.To)
		}
		if at < to {
			yield(at, to)
		}
	}
}

// Count returns how many of the offsets [from, to) lie in no gap.
func (gs Gaps) Count(from, to Offset) (n uint64) {
	for first, next := range gs.Outside(from, to) {
		n += uint64(next - first)
	}
	return n
}

// Back returns the offset that lies n offsets before end without counting those in gaps, or 0. With the gap [100, 500), going
// back by 3 from 501 gives 98.
func (gs Gaps) Back(end Offset, n uint64) Offset {
	for i := len(gs) - 1; i >= 0 && n > 0; i-- {
		g := gs[i]
		if end <= g.From {
			continue
		}
		after := uint64(end - min(end, g.To))
		if n <= after {
			break
		}
		n -= after
		end = g.From
	}
	return end - min(end, Offset(n))
}

// Bounds returns the form that the messages of node.v1 have: From and To of each gap.
func (gs Gaps) Bounds() (bounds []uint64) {
	for _, g := range gs {
		bounds = append(bounds, uint64(g.From), uint64(g.To))
	}
	return bounds
}

// GapsOf is the reverse of Bounds. The caller checks the result before it stores it.
func GapsOf(bounds []uint64) (gs Gaps) {
	for ; len(bounds) >= 2; bounds = bounds[2:] {
		gs = append(gs, Gap{Offset(bounds[0]), Offset(bounds[1])})
	}
	return gs
}
