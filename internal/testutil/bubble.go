package testutil

import (
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
)

// Bubble runs test in virtual time, as [synctest.Test] does.
//
// With the race detector, the process uses one CPU while any bubble runs. Go 1.26 gives all timers of a
// bubble one context in the detector, and the detector crashes if two threads fire such timers at once
// (https://go.dev/issue/78156). It finds races on one CPU too.
func Bubble(t *testing.T, test func(*testing.T)) {
	t.Helper()
	if Race {
		defer oneCPU.hold()()
	}
	synctest.Test(t, test) //nolint:forbidigo // this is the only permitted call of synctest.Test
}

var oneCPU cpuLimit

// cpuLimit keeps GOMAXPROCS at 1 while it has holders.
type cpuLimit struct {
	mu      sync.Mutex
	holders int
	before  int // the GOMAXPROCS to restore after the last holder
}

// hold sets the limit, and returns the function that gives it up.
func (l *cpuLimit) hold() (release func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.holders++
	if l.holders == 1 {
		l.before = runtime.GOMAXPROCS(1)
	}
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.holders--
		if l.holders == 0 {
			runtime.GOMAXPROCS(l.before)
		}
	}
}
