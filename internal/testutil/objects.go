package testutil

import "runtime"

// HeapObjects returns how many objects on the heap are in use. A test compares it before and after a
// few thousand calls to find out what they leave behind.
func HeapObjects() int {
	runtime.GC()
	runtime.GC() // the second one frees objects of pools and finalizers
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int(m.HeapObjects)
}
