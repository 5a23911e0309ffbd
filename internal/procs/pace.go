package procs

import (
	"context"
	"os"
	"runtime"
	"time"

	"github.com/logd-io/logd/internal/wait"
)

const (
	// A server is light if it has used less than lightLoad CPUs in each of the last lightPeriods periods.
	lightLoad    = 0.5
	lightPeriods = 2
	period       = time.Second

	// A server on one processor is busy if it has spent busySpan of CPU time at a load of at least busyLoad CPUs. The span
	// is far below any heartbeat timeout, so a sudden load gets all processors before it can cause an election.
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
	pace(ctx, clock, func() { runtime.GOMAXPROCS(1) }, runtime.SetDefaultGOMAXPROCS)
}

// pace calls useOne when the server becomes light, and useAll when it becomes busy or ctx ends.
func pace(ctx context.Context, clock cpuClock, useOne, useAll func()) {
	for awaitLight(ctx, clock) {
		rings, stop := clock.ringEvery(busySpan)
		useOne()
		awaitBusy(ctx, clock, rings)
		useAll()
		stop()
	}
}

// awaitLight blocks until the server is light. It returns false if ctx ends first.
func awaitLight(ctx context.Context, clock cpuClock) bool {
	m := newMeter(clock)
	for light := 0; light < lightPeriods; {
		if wait.Sleep(ctx, period) != nil {
			return false
		}
		if light++; m.load() >= lightLoad {
			light = 0
		}
	}
	return true
}

// awaitBusy blocks until the server is busy or ctx ends. It waits for CPU time to pass, so it hardly ever wakes an
// idle server.
func awaitBusy(ctx context.Context, clock cpuClock, rings <-chan os.Signal) {
	m := newMeter(clock)
	for {
		select {
		case <-rings:
			// A late ring can come just before the next. Any process is busy for such a moment.
			if clock.used()-m.used >= busySpan/2 && m.load() >= busyLoad {
				return
			}
		case <-ctx.Done():
			return
		}
	}
}

// meter measures the load of the process.
type meter struct {
	clock cpuClock
	at    time.Time     // when the current measurement began
	used  time.Duration // the CPU time then
}

func newMeter(clock cpuClock) *meter { return &meter{clock, time.Now(), clock.used()} }

// load returns how many CPUs the process has used on average since the last call, and begins the next measurement.
func (m *meter) load() float64 {
	before := *m
	m.at, m.used = time.Now(), m.clock.used()
	return float64(m.used-before.used) / float64(max(m.at.Sub(before.at), 1))
}
