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
		var pace gcPace
		var release releasePace
		for set, age := gcDefault, gcEvery; wait.Sleep(ctx, gcEvery) == nil; age += gcEvery {
			sysmon.RestoreThread()
			if !isPaced {
				continue
			}
			allocated, live := heap()
			if percent := pace.percent(allocated, live); percent != set {
				set = percent
				debug.SetGCPercent(percent)
			}
			if age%releaseEvery == 0 && release.isDue(allocated, live) {
				debug.FreeOSMemory()
			}
		}
	})
	return func() {
		cancel()
		tuning.Wait()
	}
}
