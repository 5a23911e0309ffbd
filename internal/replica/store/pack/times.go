package pack

import (
	"math"
	"math/bits"
	"slices"
	"sort"
	"time"

	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/wire/record"
)

// timeStep covers the records from the end of the previous step up to the position end. None of them was appended after
// newest, in unix ns.
type timeStep struct {
	end    record.Position
	newest int64
}

// times lets retention find the position of a time without reading chunks.
type times []timeStep

// maxFalls limits how many steps a flush may add because the time went back. Mirrored batches keep their old times, so
// among local ones, each of them would otherwise begin a step.
const maxFalls = 4

// add notes the next batch of a flush. It begins a new step with each new second, and also when the time falls by more
// than a minute, which it counts in falls.
//
// Such a fall may mean that a clock was ahead. Expired ignores a step from the future, so the correctly stamped records
// that follow need a step of their own.
func (t *times) add(b *Batch, falls *int) {
	const second = int64(time.Second)
	switch n := len(*t) - 1; {
	case n < 0 || b.Timestamp/second > (*t)[n].newest/second:
	case b.Timestamp < (*t)[n].newest-int64(time.Minute) && *falls < maxFalls:
		*falls++
	default:
		// A step keeps its latest time, or retention would delete some of its records early.
		(*t)[n] = timeStep{b.PositionAfter(), max((*t)[n].newest, b.Timestamp)}
		return
	}
	*t = append(*t, timeStep{b.PositionAfter(), b.Timestamp})
}

// thinned returns t with fewer steps, by joining neighbours. The older the records, the longer a step may be. A joined
// step has the later time, which delays a record's expiry by at most a 64th of its age, and by less than ten minutes.
// The steps' intervals are aligned powers of two, so thinning them again in a later merge adds no further delay.
func (t times) thinned() (out times) {
	for _, step := range t {
		age := max(t[len(t)-1].newest-step.newest, 0)
		shift := min(bits.Len64(uint64(age/128)), 39)
		if n := len(out) - 1; n >= 0 && out[n].newest>>shift == step.newest>>shift {
			out[n] = timeStep{step.end, max(out[n].newest, step.newest)}
		} else {
			out = append(out, step)
		}
	}
	return out
}

// after returns the steps of the records from a position on.
func (t times) after(position record.Position) times {
	return t[sort.Search(len(t), func(i int) bool { return t[i].end > position }):]
}

// covers reports whether t gives the record before step.end a time at or after step.newest, so that the record does not
// expire earlier by t than by the step.
func (t times) covers(step timeStep) bool {
	t = t.after(step.end - 1)
	return len(t) > 0 && t[0].newest >= step.newest
}

// Expired is commitlog.Log.Expired for packs. It searches from a position on, and returns the position below which the
// records were appended before cutoff. isFinal reports that the search has ended at a younger record or at an error, so
// that the caller must not go on in the log.
func (s *Store) Expired(runs manifest.Runs, from record.Position, cutoff, future int64) (below record.Position, isFinal bool, _ error) {
	runs = runs.Between(from, math.MaxUint64)
	below = from
	for i := range runs {
		f, err := s.footer(&runs[i])
		if err != nil {
			// The age of this run is unknown. Going on to later runs could delete it early.
			return below, true, err
		}
		for _, step := range f.times.after(from) {
			switch {
			case step.newest > future: // a clock was ahead; waiting for its time would stop retention
			case step.newest >= cutoff:
				return below, true, nil
			default:
				below = step.end
			}
		}
	}
	return below, false, nil
}

// TimeAt returns about when the first record from a position on was appended. ok is false if there is no readable one.
func (s *Store) TimeAt(runs manifest.Runs, position record.Position) (unixNano int64, ok bool) {
	runs = runs.Between(position, math.MaxUint64)
	for i := range runs {
		if f, err := s.footer(&runs[i]); err == nil && len(f.times.after(position)) > 0 {
			return f.times.after(position)[0].newest, true
		}
	}
	return 0, false
}

// LastTime returns a time no earlier than the append of the last record at the positions [from, to). exists is false if
// the runs have no such record.
func (s *Store) LastTime(runs manifest.Runs, from, to record.Position) (unixNano int64, exists bool, _ error) {
	runs = runs.Between(from, to)
	for i := range slices.Backward(runs) {
		f, err := s.footer(&runs[i])
		if err != nil {
			return 0, false, err
		}
		steps := f.times.after(from)
		if covering := steps.after(to - 1); len(covering) > 0 {
			return covering[0].newest, true, nil
		}
		if len(steps) > 0 { // the later records were deleted before their flush
			return steps[len(steps)-1].newest, true, nil
		}
	}
	return 0, false, nil
}
