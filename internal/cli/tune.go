package cli

import (
	"context"
	"os"
	"runtime/debug"
	"sync"

	"github.com/logd-io/logd/internal/sysmon"
	"github.com/logd-io/logd/internal/wait"
)

// TuneRuntime adapts Go's runtime to a server. It slows the monitor thread. Unless GOGC is set, it also paces the
// garbage collection and releases free memory.
// Call it before the server opens its data. stop ends the adjustments, and undoes none.
func TuneRuntime() (stop func()) {
	sysmon.Slow()
	isPaced := os.Getenv("GOGC") == ""
	ctx, cancel := context.WithCancel(context.Background())
	var tuning sync.WaitGroup
	tuning.Go(func() {
		var pacer gcPacer
		var release releasePacer
		for current, age := gcDefaultPercent, gcInterval; wait.Sleep(ctx, gcInterval) == nil; age += gcInterval {
			sysmon.RestoreThread()
			if !isPaced {
				continue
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
