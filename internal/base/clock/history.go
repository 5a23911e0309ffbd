package clock

import (
	"cmp"
	"slices"
	"time"
)

const (
	// maxBehind is how long a node runs with a clock that has jumped back, before it believes that clock.
	maxBehind = time.Hour
	// suspectFor is how long a gap counts against a clock that another voter contradicts.
	suspectFor = 7 * 24 * time.Hour
	// maxGaps bounds a History.
	maxGaps = 256
)

// Gap is wall time that the monotonic clock did not see: a stop, a suspension, or a jump ahead.
type Gap struct {
	From time.Time `json:"from"`
	To   time.Time `json:"to"`
	// Earlier is the rest of an older gap that a wrong jump back has split off.
	Earlier time.Duration `json:"earlier_nanos,omitempty"`
}

// Length returns how long the gap is.
func (g Gap) Length() time.Duration { return g.To.Sub(g.From.Add(-g.Earlier)) }

// History is what a node remembers of its own clock, also across restarts.
type History struct {
	// Last is the clock's last time. After a jump back, it continues from the old time.
	Last time.Time `json:"last"`
	// Behind is how long the node has run since that jump.
	Behind time.Duration `json:"behind_nanos,omitempty"`
	// Gaps ascend. A Time shares them, so a change copies them.
	Gaps []Gap `json:"gaps,omitempty"`
	// Split is what the last jump back has done to the gap in which it landed.
	Split Split `json:"split,omitzero"`
}

// Split has the lengths of the two parts of a gap.
type Split struct {
	Kept    time.Duration `json:"kept_nanos"`
	Removed time.Duration `json:"removed_nanos"`
}

// advance notes the clock's time, after the node has run for elapsed.
func (h *History) advance(wall time.Time, elapsed time.Duration) {
	h.Last = h.Last.Add(elapsed)
	if h.isAheadOf(wall) {
		// Last does not follow the clock back. Records stamped with a past date would expire once it is corrected.
		h.Behind += elapsed
		return
	}
	if !agree(wall, h.Last) {
		h.addGap(Gap{From: h.Last, To: wall})
	}
	h.Last = wall
	h.Behind = 0
}

// isAheadOf reports whether the clock has jumped back, and is not believed yet.
func (h *History) isAheadOf(wall time.Time) bool { return h.Last.Sub(wall) > Tolerance }

func (h *History) addGap(g Gap) {
	// g may undo the jump back. Only the longest gap counts, so the older records need both parts in one again.
	if g.Length() >= h.Split.Removed-Tolerance {
		g.Earlier = h.Split.Kept
		h.Split = Split{}
	}
	// Callers read the old slice through their Time, without the lock.
	gaps := append(slices.Clone(h.Gaps), g)
	if len(gaps) > maxGaps { // short ages need the newest gaps, and long ages the longest
		shortest := slices.MinFunc(gaps[:maxGaps/2], func(a, b Gap) int { return cmp.Compare(a.Length(), b.Length()) })
		at := slices.Index(gaps, shortest)
		gaps = slices.Delete(gaps, at, at+1)
	}
	h.Gaps = gaps
}

// shouldGoBack reports whether a clock that has jumped back is to be believed now.
func (h *History) shouldGoBack(wall time.Time) bool {
	return h.isAheadOf(wall) && (h.Behind >= maxBehind || h.isCorrection(wall))
}

// isCorrection reports whether a jump back undoes a gap. It must leave the time that the node has run since. Otherwise a machine
// whose first gap began in 1970 would be believed at each boot.
func (h *History) isCorrection(wall time.Time) bool {
	var ran time.Duration
	until := h.Last
	for _, g := range slices.Backward(h.Gaps) {
		ran += until.Sub(g.To)
		if wall.Before(g.To) && wall.Sub(g.From) >= ran-Tolerance {
			return true
		}
		until = g.From
	}
	return false
}

// backTo returns the history without what lies after wall. If that time is wrong, its correction makes a gap that covers the rest.
func (h *History) backTo(wall time.Time) History {
	back := History{Last: wall, Split: h.Split}
	for _, g := range h.Gaps {
		if g.To.After(wall) {
			removed := g.To.Sub(wall)
			g.To = wall
			if g.Length() > Tolerance {
				back.Split = Split{Kept: g.Length(), Removed: removed}
			}
		}
		if g.Length() > Tolerance {
			back.Gaps = append(back.Gaps, g)
		}
	}
	return back
}

// prefers reports whether the history speaks for another clock against the node's own: its own has jumped back, or has
// recently jumped ahead by the whole difference.
func (h *History) prefers(other, own time.Time) bool {
	if other.After(own) {
		return h.isAheadOf(own)
	}
	recent := Time{Now: own, gaps: h.Gaps}.LongestGap(suspectFor)
	return own.Sub(other)-Tolerance <= recent.Length()
}
