package replica

import (
	"sync"
	"time"
)

const (
	// candidacyDelay is how long a node delays its candidacy, in heartbeat timeouts. It covers two election timeouts,
	// each of which Raft picks at random between one and two heartbeat timeouts. The other nodes need that long to
	// elect a leader when they wait for each other's timers.
	candidacyDelay = 4
	// candidacyCooldown is the least time between the starts of two delays, in lengths of a delay. Corruption that
	// is found again and again must not keep a node, and with it perhaps the cluster, from electing a
	// leader.
	candidacyCooldown = 10
)

// candidacy delays this node's own candidacy. During a delay the transport requests no pre-votes, so Raft
// raises no term, and it refuses leadership transfers to this node. The node still votes for others.
type candidacy struct {
	mu    sync.Mutex
	since time.Time // start of the newest delay
	until time.Time // its end
}

// delay starts a delay of d, unless the last one started recently.
func (c *candidacy) delay(now time.Time, d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.since.IsZero() && now.Sub(c.since) < candidacyCooldown*d {
		return
	}
	c.since, c.until = now, now.Add(d)
}

// isDelayed reports whether a delay is in effect.
func (c *candidacy) isDelayed(now time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return now.Before(c.until)
}
