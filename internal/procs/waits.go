package procs

import (
	"runtime/metrics"
	"time"
)

// longWait is how long a goroutine that is ready may wait for a processor: a tenth of the default heartbeat timeout.
const longWait = 30 * time.Millisecond

// newWaitCounter returns a function that counts the waits of at least longWait since the process started. The runtime
// times only a sample of all waits. The function is for one goroutine.
func newWaitCounter() func() uint64 {
	sample := []metrics.Sample{{Name: "/sched/latencies:seconds"}}
	return func() (n uint64) {
		metrics.Read(sample)
		waits := sample[0].Value.Float64Histogram()
		for i, count := range waits.Counts {
			if waits.Buckets[i] >= longWait.Seconds() {
				n += count
			}
		}
		return n
	}
}
