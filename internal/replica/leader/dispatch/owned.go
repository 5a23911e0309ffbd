package dispatch

import (
	"cmp"
	"time"

	"github.com/logd-io/logd/internal/replica/state/machine"
)

// IsOwned reports whether an exclusive stream owns a cursor, or may still be reconnecting. Only the leader knows that.
func (d *Dispatcher) IsOwned(c *machine.Consumer) (bool, error) {
	t := d.current.Load()
	if t == nil {
		return false, d.raft.Refusal()
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	cur := cmp.Or(t.cursors.byName[c.Consumer], new(cursor))
	return c.Term != 0 && cur.owner != nil || time.Now().Before(t.ownerReturnsUntil(cur, c)), nil
}

// ownerReturnsUntil returns until when the last owner of c may be reconnecting, or zero; mu is held.
func (t *term) ownerReturnsUntil(cur *cursor, c *machine.Consumer) time.Time {
	switch {
	case c.Term == 0:
		return time.Time{}
	case cur.releasedAt.IsZero() && c.Term < t.number:
		return t.began.Add(termGrace)
	}
	return cur.releasedAt.Add(ownerGrace)
}
