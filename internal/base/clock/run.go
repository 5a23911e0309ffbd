package clock

import (
	"context"
	"sync"
	"time"

	"github.com/logd-io/logd/internal/base/wait"
)

const (
	// A node reads the voters' clocks each fastInterval until a majority agrees with its own, and then each slowInterval.
	fastInterval = time.Second
	slowInterval = time.Minute
	// saveInterval bounds how much of the time before a crash counts as a gap.
	saveInterval = 10 * time.Minute
	// saveRetry is the pause after a failure of Config.Save.
	saveRetry = 10 * time.Second
)

// Run reads the voters' clocks, saves the history and logs faults, until stop is closed.
func (g *Guard) Run(stop <-chan struct{}) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { g.keepHistory(stop) }) // a slow disk must not delay the readings
	g.askVoters(stop)
}

func (g *Guard) askVoters(stop <-chan struct{}) {
	var calls sync.WaitGroup // maxRoundTrip bounds their number
	defer calls.Wait()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	tick := wait.NewTicker(fastInterval)
	defer tick.Stop()
	var askedAt time.Time
	var logged report
	for {
		for _, id := range g.dueVoters(askedAt) {
			askedAt = time.Now()
			calls.Go(func() { g.ask(ctx, id) })
		}
		logged = g.logChanges(logged)
		g.logCorrection()
		select {
		case <-stop:
			return
		case <-g.askNow:
		case <-tick.C:
		}
	}
}

// dueVoters returns the voters to ask, if they were last asked at the given time.
func (g *Guard) dueVoters(askedAt time.Time) (ids []string) {
	g.lock()
	defer g.mu.Unlock()
	g.compare()
	isConfirmed := g.voters.hasMajority && g.skew() == 0
	if g.cfg.Ask == nil || isConfirmed && g.own.at.Sub(askedAt) < slowInterval {
		return nil
	}
	for _, id := range g.voters.ids {
		if id != g.cfg.ID {
			ids = append(ids, id)
		}
	}
	return ids
}

func (g *Guard) ask(ctx context.Context, id string) {
	ctx, cancel := context.WithTimeout(ctx, maxRoundTrip)
	defer cancel()
	sent := time.Now()
	if wall, err := g.cfg.Ask(ctx, id); err == nil { // Raft reports a node that is down
		g.Note(id, wall, sent, time.Now())
	}
}

func (g *Guard) keepHistory(stop <-chan struct{}) {
	due := time.NewTimer(saveInterval)
	defer due.Stop()
	for hasFailed := false; ; {
		pause, err := g.save()
		if err != nil && !hasFailed {
			g.cfg.Logger.Warn("the time cannot be saved; after a restart, a single server may keep records longer", "err", err)
		}
		hasFailed = err != nil
		due.Reset(pause)
		select {
		case <-stop:
			_, _ = g.save() // a failure only lengthens the next gap
			return
		case <-g.saveNow:
		case <-due.C:
		}
	}
}

// save stores the history, and returns when to do so again.
func (g *Guard) save() (pause time.Duration, _ error) {
	g.lock()
	history := g.history
	own := g.own
	jumps := g.jumps
	// Stamps that have followed the clock back need a gap when it is corrected, also if it is then no longer trusted.
	goesBack := history.shouldGoBack(own.wall) || g.isTrusted && history.isAheadOf(own.wall)
	g.mu.Unlock()
	if goesBack {
		history = history.backTo(own.wall)
	}
	if err := g.cfg.Save(history); err != nil {
		return saveRetry, err
	}

	// Stamps fall only now. After a crash, a file with the later time would show no gap to protect them.
	g.lock()
	defer g.mu.Unlock()
	// After another jump during Save, the file would not describe the time to which the stamps fall.
	if goesBack && g.jumps == jumps {
		g.setBack += g.history.Last.Sub(g.own.wall)
		g.history = g.history.backTo(g.own.wall)
	}
	return min(saveInterval, maxBehind-g.history.Behind), nil
}
