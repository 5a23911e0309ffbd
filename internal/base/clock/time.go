// Package clock gives a node a time that one wrong clock cannot turn into a loss. DESIGN.md has the rules.
package clock

import (
	"math"
	"time"
)

// Tolerance is how far two clocks may differ and still agree, and the largest jump that goes unnoticed.
const Tolerance = time.Minute

// Time is what a Guard knows at one moment. Time{Now: t} trusts t.
type Time struct {
	// Now is the likeliest time. Due times go by it.
	Now time.Time
	// Stamp is the time for whatever ages. In doubt it is later than Now, since an early stamp would shorten an age.
	Stamp time.Time
	// IsInDoubt pauses all deletions by age.
	IsInDoubt bool

	gaps  []Gap
	pause Gap // see Guard.SetPause
}

// beforeAll is the earliest time that a stamp can hold.
var beforeAll = time.Unix(0, math.MinInt64)

// Cutoff returns the time before which a stamp has certainly reached an age. In doubt, no stamp is before it.
func (t Time) Cutoff(age time.Duration) time.Time {
	if t.IsInDoubt {
		return beforeAll
	}
	// A time before beforeAll would wrap in Unix nanoseconds, and could land after every stamp.
	return later(t.WithoutGap(age).Add(-age), beforeAll)
}

// WithoutGap returns the time up to which an age counts.
func (t Time) WithoutGap(age time.Duration) time.Time {
	return t.Now.Add(-max(t.LongestGap(age).Length(), t.paused(age)))
}

// paused returns by how much a restore delays deletions by an age. One age after it, all that it has brought back is due anyway.
func (t Time) paused(age time.Duration) time.Duration {
	if t.Now.Sub(t.pause.To) > age {
		return 0
	}
	return t.pause.Length()
}

// LongestGap returns the gap that delays deletions by an age, or the zero Gap.
func (t Time) LongestGap(age time.Duration) (longest Gap) {
	for _, g := range t.gaps {
		if t.Now.Sub(g.To) <= age && g.Length() > longest.Length() {
			longest = g
		}
	}
	return longest
}

// Future returns the time after which a stamp must come from a wrong clock.
func (t Time) Future() time.Time { return t.Now.Add(Tolerance) }

// Source is what the users of a Guard need of it.
type Source interface {
	Read() Time
	Await() Time
}

// Unguarded is a Source that believes a clock.
type Unguarded func() time.Time

// Read returns the clock's time.
func (u Unguarded) Read() Time {
	now := u().Round(0)
	return Time{Now: now, Stamp: now}
}

// Await is Read.
func (u Unguarded) Await() Time { return u.Read() }

// reading is a clock's time at a moment of this process.
type reading struct {
	wall time.Time // has no monotonic part, which would hide its jumps
	at   time.Time // from time.Now; only its monotonic part counts
}

// continued returns what the clock shows at another moment, unless it has jumped.
func (r reading) continued(to time.Time) time.Time { return r.wall.Add(to.Sub(r.at)) }

func agree(a, b time.Time) bool { return a.Sub(b).Abs() <= Tolerance }

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
