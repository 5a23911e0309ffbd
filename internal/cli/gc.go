package cli

import (
	"runtime/metrics"
	"time"
)

// By default, Go collects when there is as much garbage as live memory. A small, busy server would then collect
// dozens of times a second, which takes an eighth of its CPU time. A large, quiet one, such as a node with a thousand
// idle connections, would take twice the memory that it needs. For both, TuneRuntime aims at gcSlack bytes of garbage.
const (
	gcSlack = 16 << 20

	// Values of GOGC.
	gcLeast   = 25
	gcDefault = 100
	gcMost    = 400

	gcEvery  = time.Second
	gcBusy   = 1 << 20 // a server that allocates this many bytes in gcEvery may go above gcDefault
	gcHeavy  = 8 << 20 // a server that allocates this many bytes in gcEvery does not go below gcDefault
	gcLinger = 10      // a server counts as busy or heavy for this many periods, to bridge pauses between bursts
)

// heap returns how many bytes were ever allocated, and how many were live at the last collection. Stacks count as
// live, as they do for GOGC.
func heap() (allocated, live uint64) {
	sample := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}, {Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/stack:bytes"}}
	metrics.Read(sample)
	return sample[0].Value.Uint64(), sample[1].Value.Uint64() + sample[2].Value.Uint64()
}

// gcPace is the state that TuneRuntime keeps between two samples of the heap.
type gcPace struct {
	allocated   uint64 // at the last sample; 0: none yet, so the first period does not count as load
	busy, heavy int    // for how many more samples the server counts as busy (gcBusy) or heavy (gcHeavy)
}

// percent returns the value for GOGC, given the results of heap. It is rounded, since each change
// stops the world.
func (p *gcPace) percent(allocated, live uint64) int {
	if p.allocated > 0 && allocated-p.allocated >= gcBusy {
		p.busy = gcLinger
	}
	if p.allocated > 0 && allocated-p.allocated >= gcHeavy {
		p.heavy = gcLinger
	}
	p.allocated = allocated
	least, most := gcLeast, gcDefault
	if p.busy > 0 {
		p.busy, most = p.busy-1, gcMost
	}
	if p.heavy > 0 {
		p.heavy, least = p.heavy-1, gcDefault
	}
	percent := int(gcSlack*100/max(live, 1)) / 50 * 50
	return min(max(percent, least), most)
}
