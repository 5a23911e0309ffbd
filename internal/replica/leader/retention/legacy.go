package retention

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/logd-io/logd/internal/base/clock"
	"github.com/logd-io/logd/internal/replica/consensus/election"
)

// This file keeps released types that no node uses. Nodes compare their clocks in internal/base/clock.

// clockReading is the time that another node reported, with the local times of the request and of the response. The local
// times come from the monotonic clock, so a jump of this node's wall clock does not affect them.
type clockReading struct {
	wall           time.Time
	sent, received time.Time
}

func (g clockReading) isStale() bool { return time.Since(g.received) > maxReadingAge }

// skewBounds returns a lower and an upper bound on how far the other node's clock is ahead of the given time.
func (g clockReading) skewBounds(now time.Time) (minSkew, maxSkew time.Duration) {
	return g.wall.Add(time.Since(g.received)).Sub(now), g.wall.Add(time.Since(g.sent)).Sub(now)
}

// Clocks are the newest readings of the other nodes' clocks.
//
// Deprecated: A replica compares the voters' clocks by itself. Pass readings to its method NoteClock.
type Clocks struct {
	mu   sync.Mutex
	byID map[string]clockReading // guarded by mu
}

// Note records the time that a node reported. The last two arguments are when the request was sent and when the response
// was received. Both must come from time.Now.
func (c *Clocks) Note(id string, wall, sent, received time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byID == nil {
		c.byID = make(map[string]clockReading)
	}
	maps.DeleteFunc(c.byID, func(_ string, g clockReading) bool { return g.isStale() }) // their nodes may have left
	c.byID[id] = clockReading{wall, sent, received}
}

// IsInAgreement reports whether a majority of voters, including this node, have clocks that are known to be
// within a minute of now.
func (c *Clocks) IsInAgreement(self string, voters []string, now time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	agreeing := 0
	for _, id := range voters {
		g, ok := c.byID[id]
		switch {
		case id == self:
			agreeing++
		case ok && !g.isStale():
			minSkew, maxSkew := g.skewBounds(now)
			if minSkew >= -clock.Tolerance && maxSkew <= clock.Tolerance {
				agreeing++
			}
		}
	}
	return agreeing >= election.Quorum(len(voters))
}

// MajorityTime returns a time that the clocks of a majority of voters have certainly reached, not counting this node's
// clock. If the voters that have reported are a majority only together with this node, it still returns a time, the
// earliest of theirs. That is safer than none: a timestamp that is too late only keeps records longer, but one that is
// too early loses them. ok is false if even fewer voters have reported.
func (c *Clocks) MajorityTime(self string, voters []string) (_ time.Time, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	var times []time.Time
	for _, id := range voters {
		if g, known := c.byID[id]; known && id != self && !g.isStale() {
			times = append(times, g.wall.Add(time.Since(g.received)))
		}
	}
	if len(times) < max(len(voters)/2, 1) {
		return time.Time{}, false
	}
	slices.SortFunc(times, time.Time.Compare)
	return times[max(len(times)-election.Quorum(len(voters)), 0)], true
}

// Stamper corrects the timestamps of a leader whose clock is behind. Retention would otherwise mistake new records for
// old ones as soon as the clock is set right. The zero value leaves all timestamps unchanged.
//
// Deprecated: A replica corrects the timestamps of its batches by itself.
type Stamper struct{ majority atomic.Pointer[clockReading] }

// Set takes the result of Clocks.MajorityTime.
func (s *Stamper) Set(majority time.Time) {
	s.majority.Store(&clockReading{wall: majority, received: time.Now()})
}

// Correct returns stamp, or the majority's time if that is more than a minute later. Both are in unix ns.
func (s *Stamper) Correct(stamp int64) int64 {
	if g := s.majority.Load(); g != nil {
		age := time.Since(g.received)
		if now := g.wall.Add(age).UnixNano(); age <= maxReadingAge && now-int64(clock.Tolerance) > stamp {
			return now
		}
	}
	return stamp
}

// Differences describes, for the operator, how each other voter's clock differs from now.
func (c *Clocks) Differences(self string, voters []string, now time.Time) (all []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, id := range voters {
		if id == self {
			continue
		}
		g, ok := c.byID[id]
		if !ok || g.isStale() {
			all = append(all, id+": unknown")
			continue
		}
		minSkew, maxSkew := g.skewBounds(now)
		all = append(all, fmt.Sprintf("%s: %v", id, ((minSkew+maxSkew)/2).Round(time.Millisecond)))
	}
	return all
}
