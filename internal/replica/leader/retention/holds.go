package retention

import (
	"math"
	"time"

	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
)

// This file keeps retention from overtaking the readers that a transaction has made wait (T8).
//
// The position at which they wait is held like a reported start, in all partitions of the topic, since a reader of the whole topic
// waits in all. For example, a transaction is open from 9:00 to 9:20. A reader that is twice as fast as the producers then has
// caught up at 9:40, so the records from 9:00 on stay until then.
//
// A hold is renewed only while its record is open. So where some transaction is always open, the floor still follows the stable position.

// noteWaits holds the positions at which readers wait, or have waited since the last call. Each loop calls it before each round.
// It visits only the partitions that have had open records meanwhile.
func (e *Enforcer) noteWaits() {
	s := e.starts
	s.mu.Lock()
	defer s.mu.Unlock()
	// They are taken under the lock. Otherwise the other loop could find neither a wait nor its hold.
	for _, w := range s.catalog.TakeWaits() {
		s.hold(w.Topic, w.Position, max(e.timeUntil(w.CatchUpUntil), machine.MinCatchUp))
	}
}

// inheritHold holds all records of t's topic for a new leader, while readers may be catching up after a transaction in t. The state
// has no position for them. The floor of t is no bound either, since a trim can raise it above their place in other partitions.
func (e *Enforcer) inheritHold(t *catalog.Topic) {
	lifetime := e.timeUntil(t.Transactions.CatchUpUntil)
	if lifetime <= 0 {
		return
	}
	e.starts.mu.Lock()
	defer e.starts.mu.Unlock()
	e.starts.hold(t.Name, 0, lifetime)
}

// timeUntil returns how long it is until a partition's CatchUpUntil. The bound keeps a wrong clock from stopping retention permanently.
func (e *Enforcer) timeUntil(unixNano int64) time.Duration {
	return min(time.Unix(0, unixNano).Sub(e.cfg.Clock.Now()), machine.MaxCatchUp)
}

// hold keeps the records from a position on, in the whole topic of the named partition; mu is held.
func (s *starts) hold(partition string, position record.Position, lifetime time.Duration) {
	// A hold goes by id, or a new topic of the same name would wait too.
	if first, err := s.catalog.Find(record.BaseTopic(partition)); err == nil {
		s.holds[first.ID] = s.holds[first.ID].with(keptStart{position, s.stepAfter(lifetime)})
	}
}

// heldAt returns the lowest position that is held in the named partition, or math.MaxUint64; mu is held.
func (s *starts) heldAt(partition string) record.Position {
	if len(s.holds) == 0 {
		return math.MaxUint64
	}
	first, _ := s.catalog.Find(record.BaseTopic(partition)) // a deleted topic has no hold
	return s.holds[first.ID].lowest()
}
