package cli

import (
	"context"
	"os"
	"runtime/debug"
	"sync"

	"github.com/logd-io/logd/internal/sysmon"
	"github.com/logd-io/logd/internal/wait"
)

// TuneRuntime adapts Go's runtime to a server. It slows the monitor thread, and paces the garbage collection
// unless GOGC is set. Call it before the server opens its data. stop ends the adjustments, and undoes none.
func TuneRuntime() (stop func()) {
	sysmon.Slow()
	isPaced := os.Getenv("GOGC") == ""
	ctx, cancel := context.WithCancel(context.Background())
	var tuning sync.WaitGroup
	tuning.Go(func() {
		var pace gcPace
		for set := gcDefault; wait.Sleep(ctx, gcEvery) == nil; {
			sysmon.RestoreThread()
			if percent := pace.percent(heap()); isPaced && percent != set {
				set = percent
				debug.SetGCPercent(percent)
			}
		}
	})
	return func() {
		cancel()
		tuning.Wait()
	}
}
