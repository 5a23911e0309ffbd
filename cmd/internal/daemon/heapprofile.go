package daemon

import "runtime"

// heapProfileRate is the runtime's default: the average number of allocated bytes between two samples.
const heapProfileRate = 512 << 10

// StopHeapProfile makes the runtime stop sampling allocations, whose table takes more than 1 MiB. Call it at the start
// of main, since only a server with admin { pprof = true } can show the samples.
func StopHeapProfile() { runtime.MemProfileRate = 0 }

// ResumeHeapProfile undoes StopHeapProfile. Call it before the server opens its data.
func ResumeHeapProfile() {
	if runtime.MemProfileRate == 0 {
		runtime.MemProfileRate = heapProfileRate
	}
}
