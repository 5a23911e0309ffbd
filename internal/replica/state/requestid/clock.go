package requestid

import "time"

// clock is the table's time. Ticks are numbered from 1, and an id stores the number of the tick after it. So a tick dates
// any number of ids in one step.
type clock struct {
	ticks          uint32          // the number of the last tick
	added, removed uint32          // the highest tick of any id that was added, and of any that was removed
	dates          []time.Duration // the times of the latest ticks; snapshots share the elements
	datesSum       uint64
}

func (c *clock) advance(elapsed time.Duration) {
	if n := len(c.dates); n > 0 {
		elapsed += c.dates[n-1]
	}
	c.ticks++
	c.addDate(elapsed)
}

func (c *clock) addDate(date time.Duration) {
	c.dates = append(c.dates, date)
	c.datesSum += dateChecksum(date)
}

// firstDated returns the number of the tick that has dates[0].
func (c *clock) firstDated() uint32 { return c.ticks + 1 - uint32(len(c.dates)) }

func (c *clock) dropDatesBefore(tick uint32) {
	for c.firstDated() < tick {
		c.datesSum -= dateChecksum(c.dates[0])
		c.dates = c.dates[1:]
	}
}

// since returns the time from a tick to the last one, or 0 for the next tick.
func (c *clock) since(tick uint32) time.Duration {
	if tick > c.ticks {
		return 0
	}
	return c.dates[len(c.dates)-1] - c.dates[tick-c.firstDated()]
}

// Status is what the leader and the metrics need to know of a table. Its methods take the time since the last tick.
type Status struct {
	IDs   int
	Ticks uint32

	added, removed             uint32
	age, oldestAge, removedAge time.Duration
	exceedsLimit               bool
}

// Status returns the table's status under the given limits, in constant time.
func (t *Table) Status(limit uint32, age time.Duration) Status {
	s := Status{IDs: t.count, Ticks: t.ticks, added: t.added, removed: t.removed, age: age, removedAge: age, exceedsLimit: t.exceeds(limit)}
	if t.count > 0 {
		s.oldestAge = t.since(t.oldest.first().oldestTick)
	}
	if t.removed > 0 {
		s.removedAge = t.since(t.removed)
	}
	return s
}

// IsTickDue reports whether the leader should write a tick.
func (s Status) IsTickDue(elapsed time.Duration) bool {
	switch {
	case s.IDs == 0:
		return false
	case s.exceedsLimit || s.oldestAge >= s.age: // the last tick has left work, or a limit was lowered
		return true
	case elapsed < min(time.Minute, s.age):
		return false
	}
	// A restart loses the time since the last tick. Without the hourly tick, daily restarts would stop expiry.
	return s.added > s.Ticks || s.oldestAge+elapsed >= s.age || elapsed >= time.Hour
}

// Window returns how far back the table has every id of every principal, up to the configured age. The result is too low
// by up to the time between two ticks.
func (s Status) Window(elapsed time.Duration) time.Duration {
	if s.removed > s.Ticks {
		return 0
	}
	return s.removedAge + min(elapsed, s.age-s.removedAge)
}
