package testutil

import "runtime"

// Allocated returns how many bytes the process allocated while f ran, including those of other
// goroutines. Fuzz tests use it to limit the memory that a decoder takes.
func Allocated(f func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}
