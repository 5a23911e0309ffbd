package wait

import (
	"sync"
	"time"
)

// Ticker is a ticker for a server's periodic checks. Its ticks fall on the multiples of its interval on the wall clock,
// as that clock stood at the Ticker's start. The tickers of a process thus fire together, and wake an idle process once.
//
// Machines with synchronized clocks tick together too, so a Ticker does not suit calls that many machines make to one.
type Ticker struct {
	// C has the ticks. As with time.Ticker, a slow receiver misses some.
	C <-chan time.Time

	mu    sync.Mutex
	timer *time.Timer // nil after Stop; guarded by mu
}

// NewTicker returns a running Ticker. Its first tick comes after at most one interval.
func NewTicker(interval time.Duration) *Ticker {
	c := make(chan time.Time, 1)
	t := &Ticker{C: c}
	begun := time.Now()
	phase := begun.Sub(begun.Truncate(interval))
	untilNext := func() time.Duration { return interval - (phase+time.Since(begun))%interval }
	// Without the lock, an early first tick would find no timer, and take the Ticker for stopped.
	t.mu.Lock()
	defer t.mu.Unlock()
	t.timer = time.AfterFunc(untilNext(), func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		if t.timer == nil {
			return
		}
		t.timer.Reset(untilNext())
		select {
		case c <- time.Now():
		default:
		}
	})
	return t
}

// Stop ends the ticks. C may still hold an earlier one.
func (t *Ticker) Stop() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.timer != nil {
		t.timer.Stop()
		t.timer = nil
	}
}
