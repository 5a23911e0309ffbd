package retention

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/logd-io/logd/pkg/replica/election"
)

// maxReadingAge is how old a reading of another node's clock or settings may be.
const maxReadingAge = 10 * time.Second

// reading is the time that another node reported, with the local times of the request and of the answer. The local
// times come from the monotonic clock, so a jump of this node's wall clock does not affect them.
type reading struct {
	clock          time.Time
	sent, received time.Time
}

func (g reading) isStale() bool { return time.Since(g.received) > maxReadingAge }

// skewBounds returns a lower and an upper bound on how far the other node's clock is ahead of the given time.
func (g reading) skewBounds(now time.Time) (minSkew, maxSkew time.Duration) {
	return g.clock.Add(time.Since(g.received)).Sub(now), g.clock.Add(time.Since(g.sent)).Sub(now)
}

// Clocks are the newest readings of the other nodes' clocks.
type Clocks struct {
	mu   sync.Mutex
	byID map[string]reading // guarded by mu
}

// Note records the time that a node reported. The last two arguments are when the request was sent and when the answer
// was received. Both must come from time.Now.
func (c *Clocks) Note(id string, clock, sent, received time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byID == nil {
		c.byID = make(map[string]reading)
	}
	maps.DeleteFunc(c.byID, func(_ string, g reading) bool { return g.isStale() }) // their nodes may have left
	c.byID[id] = reading{clock, sent, received}
}

// IsInAgreement reports whether a majority of voters, including this node, have clocks that are known to be
// within clockTolerance of now.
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
			if minSkew, maxSkew := g.skewBounds(now); minSkew >= -clockTolerance && maxSkew <= clockTolerance {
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
			times = append(times, g.clock.Add(time.Since(g.received)))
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
type Stamper struct{ majority atomic.Pointer[reading] }

// Set takes the result of Clocks.MajorityTime.
func (s *Stamper) Set(majority time.Time) {
	s.majority.Store(&reading{clock: majority, received: time.Now()})
}

// Correct returns stamp, or the majority's time if that is more than clockTolerance later. Both are in unix ns.
func (s *Stamper) Correct(stamp int64) int64 {
	if g := s.majority.Load(); g != nil {
		age := time.Since(g.received)
		if now := g.clock.Add(age).UnixNano(); age <= maxReadingAge && now-int64(clockTolerance) > stamp {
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
