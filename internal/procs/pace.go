package procs

import (
	"context"
	"os"
	"runtime"
	"time"

	"github.com/logd-io/logd/internal/wait"
)

const (
	// A server is light if it has stayed below lightLoad CPUs in each of the last lightPeriods periods.
	lightLoad    = 0.5
	lightPeriods = 2
	period       = time.Second

	// A server on one processor is busy if it has spent busySpan of CPU time at a load of at least busyLoad CPUs. The span
	// is far below the default heartbeat timeout, so that a sudden load starts no election.
	busyLoad = 0.8
	busySpan = 20 * time.Millisecond
)

// cpuClock measures the CPU time of the process.
type cpuClock interface {
	// used returns the CPU time so far.
	used() time.Duration
	// ringEvery makes the returned channel yield after each span of CPU time, until the caller calls stop.
	ringEvery(span time.Duration) (rings <-chan os.Signal, stop func())
}

// Pace adapts GOMAXPROCS to the load until ctx ends, and leaves it at Go's default. It returns at once if the operator
// has set GOMAXPROCS, or if the system cannot report a rising load.
func Pace(ctx context.Context) {
	if os.Getenv("GOMAXPROCS") != "" {
		return
	}
	clock, err := openClock()
	if err != nil {
		return
	}
	defer clock.close()
	p := pacer{clock: clock, longWaits: newWaitCounter(), useOne: func() { runtime.GOMAXPROCS(1) }, useAll: runtime.SetDefaultGOMAXPROCS}
	p.run(ctx)
}

// pacer measures the load of a server, and chooses its number of processors.
type pacer struct {
	clock          cpuClock
	longWaits      func() uint64 // see newWaitCounter
	useOne, useAll func()

	last reading // the beginning of the current measurement
}

// reading is the state of the process at one moment.
type reading struct {
	at        time.Time
	used      time.Duration // CPU time
	longWaits uint64
}

func (p *pacer) read() reading { return reading{time.Now(), p.clock.used(), p.longWaits()} }

// run calls useOne when the server becomes light, and useAll when it becomes busy or ctx ends.
func (p *pacer) run(ctx context.Context) {
	for p.awaitLight(ctx) {
		rings, stop := p.clock.ringEvery(busySpan)
		p.useOne()
		p.awaitBusy(ctx, rings)
		p.useAll()
		stop()
	}
}

// awaitLight blocks until the server is light. It returns false if ctx ends first.
func (p *pacer) awaitLight(ctx context.Context) bool {
	p.last = p.read()
	for light := 0; light < lightPeriods; {
		if wait.Sleep(ctx, period) != nil {
			return false
		}
		if light++; p.hasReached(lightLoad) {
			light = 0
		}
	}
	return true
}

// awaitBusy blocks until the server is busy or ctx ends. It waits for CPU time to pass, so it hardly ever wakes an
// idle server.
func (p *pacer) awaitBusy(ctx context.Context, rings <-chan os.Signal) {
	p.last = p.read()
	for {
		select {
		case <-rings:
			// A late ring can come just before the next. Skip so short a measurement, in which any process looks busy.
			if p.clock.used()-p.last.used >= busySpan/2 && p.hasReached(busyLoad) {
				return
			}
		case <-ctx.Done():
			return
		}
	}
}

// hasReached reports whether the server has used that many CPUs on average during the current measurement, and begins
// the next. A long wait for a processor counts as any load: on a crowded machine, or during system calls that keep their
// processor, a server can be short of processors and use little CPU time.
func (p *pacer) hasReached(load float64) bool {
	before := p.last
	p.last = p.read()
	return p.last.longWaits > before.longWaits || float64(p.last.used-before.used) >= load*float64(p.last.at.Sub(before.at))
}
