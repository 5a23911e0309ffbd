package cli

import (
	"runtime/metrics"
	"time"
)

// Each of our servers uses little memory but allocates much. With Go's default, it would collect a few MiB of
// garbage dozens of times a second, which takes an eighth of its CPU time. While a server
// is busy, TuneRuntime lets gcSlack bytes of garbage accumulate. If the live heap is larger than that, Go's default
// applies. The slack lasts through a short pause between two bursts.
const (
	gcSlack  = 16 << 20
	gcMost   = 400     // percent
	gcBusy   = 1 << 20 // a server that allocates this many bytes in gcEvery is busy
	gcEvery  = time.Second
	gcLinger = 10 // the slack ends after this many periods of gcEvery that are not busy
	gcAsEver = 100
)

// heap returns how many bytes were ever allocated, and how many were live at the last collection.
func heap() (allocated, live uint64) {
	sample := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}, {Name: "/gc/heap/live:bytes"}}
	metrics.Read(sample)
	return sample[0].Value.Uint64(), sample[1].Value.Uint64()
}

// gcPace is the state that TuneRuntime keeps between two samples of the heap.
type gcPace struct {
	allocated uint64 // at the last sample; 0: none yet, so the program's start does not count as load
	linger    int    // the number of samples for which the slack remains
}

// percent returns the value for GOGC, given the results of heap. It is rounded, since each change
// stops the world.
func (p *gcPace) percent(allocated, live uint64) int {
	if p.allocated > 0 && allocated-p.allocated >= gcBusy {
		p.linger = gcLinger
	}
	p.allocated = allocated
	if p.linger == 0 {
		return gcAsEver
	}
	p.linger--
	percent := min(gcSlack*100/max(live, 1), gcMost)
	return max(int(percent)/50*50, gcAsEver)
}
