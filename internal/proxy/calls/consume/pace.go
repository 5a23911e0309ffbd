package consume

import (
	"sync/atomic"
	"time"
)

// A node sends heartbeats on a fetch while it has no new records. The n-th open fetch of a named topic asks for an
// interval of n*heartbeatStep, so 10,000 idle fetches cost about 500 messages a second.
const (
	heartbeat     = 250 * time.Millisecond // the shortest interval; the topic "default" always uses it
	heartbeatStep = 25 * time.Millisecond
	maxHeartbeat  = 30 * time.Second // the longest that nodes grant
)

// pacer assigns heartbeat intervals to fetches. A fetch with a long interval would notice late that its node hangs, so
// it relies on departures.
type pacer struct {
	open atomic.Int64 // fetches of named topics
}

// begin returns the heartbeat interval for a fetch of t. Call done when the fetch has ended.
func (p *pacer) begin(t topic) (interval time.Duration, done func()) {
	if !t.isNamed() {
		return heartbeat, func() {}
	}
	interval = min(max(heartbeat, time.Duration(p.open.Add(1))*heartbeatStep), maxHeartbeat)
	return interval, func() { p.open.Add(-1) }
}
