package daemon

import (
	"context"
	"os"
	"runtime/debug"
	"sync"
	"time"

	"github.com/logd-io/logd/internal/base/limits/cgroup"
	"github.com/logd-io/logd/internal/base/wait"
)

// TuneRuntime adapts the garbage collector to a server. Unless GOGC is set, it paces the collections and releases free
// memory. Unless GOMEMLIMIT is set, it keeps garbage within the cgroup's memory limit.
// Call it before the server opens its data. stop ends the adjustments.
func TuneRuntime() (stop func()) {
	if limit := cgroup.MemoryLimit(); limit > 0 && os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(limit / 4 * 3) // the cgroup also counts the program's code and the kernel's buffers
	}
	if os.Getenv("GOGC") != "" {
		return func() {}
	}
	ctx, cancel := context.WithCancel(context.Background())
	var tuning sync.WaitGroup
	tuning.Go(func() {
		var pacer gcPacer
		var release releasePacer
		tick := wait.NewTicker(gcInterval)
		defer tick.Stop()
		current := gcDefaultPercent
		var age time.Duration
		for {
			select {
			case <-tick.C:
				age += gcInterval
			case <-ctx.Done():
				return
			}
			allocated, live := heapStats()
			if percent := pacer.percent(allocated, live); percent != current {
				current = percent
				debug.SetGCPercent(percent)
			}
			if age%releaseInterval == 0 && release.isDue(allocated, live) {
				debug.FreeOSMemory()
			}
		}
	})
	return func() {
		cancel()
		tuning.Wait()
	}
}
