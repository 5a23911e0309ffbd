package daemon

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
	gcMinPercent     = 25
	gcDefaultPercent = 100
	gcMaxPercent     = 400

	gcInterval      = time.Second
	gcBusyBytes     = 1 << 20 // a server that allocates this many bytes in gcInterval may go above gcDefaultPercent
	gcHeavyBytes    = 8 << 20 // a server that allocates this many bytes in gcInterval does not go below gcDefaultPercent
	gcLingerPeriods = 10      // a server counts as busy or heavy for this many periods, to bridge pauses between bursts
)

// heapStats returns how many bytes were ever allocated, and how many were live at the last collection. Stacks count as
// live, as they do for GOGC.
func heapStats() (allocated, live uint64) {
	sample := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}, {Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/stack:bytes"}}
	metrics.Read(sample)
	return sample[0].Value.Uint64(), sample[1].Value.Uint64() + sample[2].Value.Uint64()
}

// gcPacer is the state that TuneRuntime keeps between two samples of the heap.
type gcPacer struct {
	allocated   uint64 // at the last sample; 0: none yet, so the first period does not count as load
	busy, heavy int    // for how many more samples the server counts as busy (gcBusyBytes) or heavy (gcHeavyBytes)
}

// percent returns the value for GOGC, given the results of heapStats. It is rounded, since each change
// stops the world.
func (p *gcPacer) percent(allocated, live uint64) int {
	if p.allocated > 0 && allocated-p.allocated >= gcBusyBytes {
		p.busy = gcLingerPeriods
	}
	if p.allocated > 0 && allocated-p.allocated >= gcHeavyBytes {
		p.heavy = gcLingerPeriods
	}
	p.allocated = allocated
	lower, upper := gcMinPercent, gcDefaultPercent
	if p.busy > 0 {
		p.busy--
		upper = gcMaxPercent
	}
	if p.heavy > 0 {
		p.heavy--
		lower = gcDefaultPercent
	}
	percent := int(gcSlack*100/max(live, 1)) / 50 * 50
	return min(max(percent, lower), upper)
}
