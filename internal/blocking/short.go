package blocking

import (
	"runtime"
	"sync/atomic"
	"time"
)

const (
	// shortSync is the longest average duration at which syncs keep a server's only processor.
	shortSync = 1500 * time.Microsecond
	// syncWeight is how many syncs the average spans.
	syncWeight = 8
	// hurryTime is how long syncs give up the processor after a call of Hurry.
	hurryTime = time.Second
)

// syncs is the policy of this process.
var syncs = newSyncPolicy()

// Hurry makes all syncs of the next second give up their processor. A node calls it when requests are likely to
// arrive during a sync: from a client that reads again at once, or from many producers.
func Hurry() { syncs.hurry() }

// syncPolicy decides whether a sync keeps its processor. Giving it up wakes a second thread, which on a fast disk costs
// a sixth of a commit's CPU time. Keeping it delays all other goroutines until the sync returns, or until the
// runtime's monitor takes the processor away.
type syncPolicy struct {
	start        time.Time
	average      atomic.Int64 // of the recent syncs, in ns
	hurriedUntil atomic.Int64 // in ns since start
}

// newSyncPolicy returns a policy that takes the disk for slow until it has seen otherwise.
func newSyncPolicy() *syncPolicy {
	p := &syncPolicy{start: time.Now()}
	p.average.Store(int64(2 * shortSync))
	return p
}

func (p *syncPolicy) hurry() { p.hurriedUntil.Store(int64(time.Since(p.start) + hurryTime)) }

// canKeep reports whether the next sync may keep its processor. A server with several processors is busy (see the
// package procs), and needs them all.
func (p *syncPolicy) canKeep() bool {
	return p.average.Load() <= int64(shortSync) && int64(time.Since(p.start)) >= p.hurriedUntil.Load() && runtime.GOMAXPROCS(0) == 1
}

// note adds the duration of a sync to the average. Of two concurrent calls, one may have no effect.
func (p *syncPolicy) note(took time.Duration) {
	average := p.average.Load()
	p.average.Store(average + (int64(took)-average)/syncWeight)
}
