package clock

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/logd-io/logd/internal/base/wait"
)

// maxWait is how long calls wait for readings, after an election or a jump of the clock.
const maxWait = 2 * time.Second

// Config is what New needs.
type Config struct {
	ID string
	// Wall is this node's clock. It may jump.
	Wall func() time.Time
	// Ask returns another node's Wall. Nil: all voters share this node's clock.
	Ask func(ctx context.Context, id string) (time.Time, error)
	// History is what Save has last stored. The zero value believes the clock.
	History History
	// Save stores a history durably.
	Save   func(History) error
	Logger hclog.Logger
}

// Guard compares a node's clock with those of the voters, or with its own past if it is the only voter.
// All methods may be called concurrently.
type Guard struct {
	cfg     Config
	askNow  chan struct{} // capacity 1: to askVoters
	saveNow chan struct{} // capacity 1: to keepHistory

	mu        sync.Mutex // guards all below
	own       reading    // the newest
	jumpedAt  time.Time
	jumps     int
	history   History
	setBack   time.Duration // how far the history has gone back since the last warning
	voters    voters
	compared  wait.Signal
	isLeader  bool
	isTrusted bool
	waitUntil time.Time
	pause     Gap
}

// New returns a Guard that knows no voters yet.
func New(cfg Config) *Guard {
	g := &Guard{
		cfg: cfg, askNow: make(chan struct{}, 1), saveNow: make(chan struct{}, 1),
		history: cfg.History, voters: voters{self: cfg.ID, readings: make(map[string]reading)},
	}
	g.own = g.readOwn()
	if g.history.Last.IsZero() {
		g.history.Last = g.own.wall
	}
	// The time since the last save becomes a gap. Otherwise a start with a wrong date would expire every record.
	g.history.advance(g.own.wall, 0)
	return g
}

func (g *Guard) readOwn() reading { return reading{wall: g.cfg.Wall().Round(0), at: time.Now()} }

// lock takes mu and reads the clock. So no caller gets a time before the guard has seen its jump.
func (g *Guard) lock() {
	own := g.readOwn()
	g.mu.Lock()
	if g.isJump(own) {
		own = g.readOwn() // another caller may have overtaken this one
	}
	hasJumped := g.isJump(own)
	g.history.advance(own.wall, own.at.Sub(g.own.at))
	g.own = own
	if hasJumped {
		g.noteJump()
	}
}

func (g *Guard) isJump(own reading) bool { return !agree(own.wall, g.own.continued(own.at)) }

func (g *Guard) noteJump() {
	g.jumps++
	g.jumpedAt = g.own.at
	// After a suspension, the old readings would agree on a time that has long passed, and outvote the right one.
	clear(g.voters.readings)
	g.compareAnew()
	wait.Wake(g.saveNow)
}

func (g *Guard) compare() {
	g.voters.compare(g.own)
	g.compared.Fire()
}

// compareAnew also asks for the readings that are missing, and lets calls wait for them.
func (g *Guard) compareAnew() {
	g.compare()
	g.waitUntil = g.own.at.Add(maxWait)
	wait.Wake(g.askNow)
}

// SetCluster names the voters, and says whether this node leads them.
func (g *Guard) SetCluster(voters []string, isLeader bool) {
	g.lock()
	defer g.mu.Unlock()
	if g.isLeader == isLeader && slices.Equal(g.voters.ids, voters) {
		return
	}
	g.isLeader = isLeader
	g.voters.ids = voters
	g.compareAnew()
}

// Trust says whether the only voter believes its clock, whatever that has done.
func (g *Guard) Trust(isTrusted bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.isTrusted = isTrusted
}

// Note records the clock of another node. sent and received are the times of the request and the response, from time.Now.
func (g *Guard) Note(id string, wall, sent, received time.Time) {
	g.lock()
	defer g.mu.Unlock()
	// This node must not count twice towards a majority. A reading from before a jump, or a slow one, is of unknown age.
	if id == g.cfg.ID || sent.Before(g.jumpedAt) || received.Sub(sent) > maxRoundTrip {
		return
	}
	g.voters.readings[id] = reading{wall: wall.Round(0), at: received}
	g.compare()
}

// Now is Read().Now.
func (g *Guard) Now() time.Time { return g.Read().Now }

// Read returns the time. It never waits.
func (g *Guard) Read() Time {
	g.lock()
	defer g.mu.Unlock()
	return g.current()
}

// Await is Read for a caller that stores a time, or tests a due time. A leader that lacks readings waits up to maxWait for them.
func (g *Guard) Await() Time {
	g.lock()
	defer g.mu.Unlock()
	for g.isLeader && g.lacksReadings() && g.own.at.Before(g.waitUntil) {
		// Take the channel under mu, or a reading could arrive unnoticed before the sleep.
		compared := g.compared.Next()
		left := g.waitUntil.Sub(g.own.at)
		g.mu.Unlock()
		wait.SleepUnless(left, compared)
		g.lock()
	}
	return g.current()
}

func (g *Guard) lacksReadings() bool {
	return g.cfg.Ask != nil && !g.voters.hasMajority && !g.voters.hasReadAll
}

// goesByHistory reports whether nothing but its past can contradict the clock.
func (g *Guard) goesByHistory() bool { return g.voters.isAlone() && !g.isTrusted }

// SetPause leaves the time from a backup to its restore out of all ages. Unlike a gap of the clock, it counts with any number of voters.
func (g *Guard) SetPause(from, to time.Time) {
	g.lock()
	defer g.mu.Unlock()
	g.pause = Gap{From: from, To: to}
}

func (g *Guard) current() Time {
	t := g.likeliest()
	t.pause = g.pause
	return t
}

func (g *Guard) likeliest() Time {
	wall := g.own.wall
	switch {
	case g.goesByHistory():
		return Time{Now: wall, Stamp: g.history.Last, IsInDoubt: g.history.isAheadOf(wall), gaps: g.history.Gaps}
	case g.voters.isAlone(), g.cfg.Ask == nil && len(g.voters.ids) > 0:
		return Time{Now: wall, Stamp: wall}
	}
	now := g.voters.now(g.own)
	if g.voters.hasMajority {
		return Time{Now: now, Stamp: now}
	}
	// In doubt the latest time wins: a stamp that is too early would make retention delete its record early.
	stamp := later(now, g.history.Last)
	if reached := g.voters.reached; reached != nil {
		other := reached.continued(g.own.at)
		stamp = later(stamp, other)
		// Otherwise a node that boots with a wrong date, while another voter is down, would run all scheduled jobs.
		if g.voters.agreed == nil && !agree(other, wall) && g.history.prefers(other, wall) {
			now = other
		}
	}
	return Time{Now: now, Stamp: stamp, IsInDoubt: true}
}
