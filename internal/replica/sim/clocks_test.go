package sim

import (
	"context"
	"math/rand/v2"
	"time"
)

// ruleGuarded is I37. The rules of retention, tombstones and due times go by the true time, so they check it too.
const ruleGuarded = "one wrong clock changes no stamp"

// wall is the host's clock.
func (h *simHost) wall() time.Time { return time.Now().Add(time.Duration(h.wrongBy.Load())) }

// clockOf reads a host's clock, also while its node is down. Without a majority of readings, a wrong clock is a second fault.
func (w *world) clockOf(_ context.Context, id string) (time.Time, error) {
	time.Sleep(time.Millisecond)
	w.mu.Lock()
	defer w.mu.Unlock()
	if h := w.hosts[id]; h != nil {
		return h.wall(), nil
	}
	return time.Time{}, errSimRefused
}

// injectClockFaults lets the clock of the first leader jump by minutes or years, and corrects it at times.
func (w *world) injectClockFaults(rng *rand.Rand) {
	var h *simHost
	for w.pause(time.Duration(500+rng.IntN(8000)) * time.Millisecond) {
		if l := w.leader(); h == nil && l != nil {
			h = l.host
		}
		if h == nil {
			continue
		}
		by := 5 * time.Minute << rng.IntN(20) * []time.Duration{-1, 0, 1, 1}[rng.IntN(4)]
		w.o.logEvent(h.id, "has a clock that is ahead by "+by.String())
		h.wrongBy.Store(int64(by))
	}
}

// stamp returns the timestamp of a batch, and checks that the node's server would give it the true time.
func (n *simNode) stamp() int64 {
	t := n.r.Clock().Read()
	if !t.IsInDoubt && !t.Stamp.Equal(time.Now()) {
		n.host.w.o.violate(ruleGuarded, "the stamps of %s are ahead by %v", n.id, time.Until(t.Stamp))
	}
	return time.Now().Add(n.host.skew).UnixNano()
}
