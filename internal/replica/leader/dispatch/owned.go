package dispatch

import (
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
	switch cur := t.cursors.byName[c.Consumer]; {
	case c.Term == 0:
		return false, nil
	case cur != nil && cur.owner != nil:
		return true, nil
	case cur != nil && !cur.releasedAt.IsZero():
		return time.Since(cur.releasedAt) < ownerGrace, nil
	}
	return time.Since(t.began) < termGrace, nil
}
