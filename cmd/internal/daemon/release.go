package daemon

import "time"

// Go keeps space for garbage even if a server makes almost none, and takes minutes to give back the memory of a
// past load. So a quiet server collects by itself, and releases all free memory to the system.
const (
	releaseInterval = 10 * time.Second // the shortest time between two releases

	// A server is quiet if it allocates less than half of its live memory in that time, within these bounds. The
	// heartbeats of a thousand idle connections are no load.
	releaseMinQuietBytes, releaseMaxQuietBytes = 4 << 20, 10 << 20

	// A release needs at least releaseBytes of garbage. The garbage must also be at least 1/releaseDivisor of the live
	// memory, since a collection scans all live memory.
	releaseBytes   = 256 << 10
	releaseDivisor = 16

	// releaseRepeats is how many releases follow a busy period, however little garbage there is. Pools and stacks need
	// several collections to shrink.
	releaseRepeats = 3
)

// releasePacer is the state that TuneRuntime keeps between two releases.
type releasePacer struct {
	sampled, released uint64 // the allocated bytes at the last sample, and at the last release
	repeats           int    // releases left since the last load
}

// isDue returns whether the server should release memory. Call it once per releaseInterval, with the results of
// heapStats.
func (p *releasePacer) isDue(allocated, live uint64) bool {
	quietBytes := min(max(live/2, releaseMinQuietBytes), releaseMaxQuietBytes)
	isQuiet := p.sampled == 0 || allocated-p.sampled < quietBytes // allocations at startup do not count as load
	p.sampled = allocated
	switch {
	case !isQuiet:
		p.repeats = releaseRepeats
		return false
	case p.repeats > 0:
		p.repeats--
	case allocated-p.released < max(releaseBytes, live/releaseDivisor):
		return false
	}
	p.released = allocated
	return true
}
