package kafka

import "context"

// The sizes of a response's records. Each is well below a power of two, at which pooled buffers double.
const (
	// fetchMaxBytes is exceeded only by a single larger record, whose size the node names first.
	fetchMaxBytes = 3 << 20
	// fetchModestBytes is what a response gets while memory is not plentiful.
	fetchModestBytes = 48 << 10
	// fetchFreeBytes needs no reservation.
	fetchFreeBytes = 12 << 10
)

// fetchMemory returns the memory for so many bytes of records: the node's message, and the step that is being written.
func fetchMemory(records int) int { return records + min(records, stallStepBytes) }

// wantedBytes returns the capacity for a full response.
func (f *fetchCall) wantedBytes() int {
	var allowed uint64
	for _, p := range f.node.Partitions {
		allowed += uint64(p.GetMaxBytes())
	}
	return int(min(allowed, uint64(f.node.MaxBytes), fetchMaxBytes))
}

// reserve gets memory for records that exist, and returns for how many bytes of them. That is less than needed if no
// memory becomes free in time.
//
// Responses shrink as memory fills. So hundreds of clients that never read leave enough for the others, and only a large
// record has to wait.
func (f *fetchCall) reserve(ctx context.Context, needed int) int {
	wanted := f.wantedBytes()
	least := max(needed, fetchFreeBytes)
	modest := max(least, min(wanted, fetchModestBytes))
	for step := fetchMaxBytes; min(step, wanted) > modest; step /= 2 {
		if size := min(step, wanted); f.memory.TrySpare(fetchMemory(size)) {
			return size
		}
	}
	if f.memory.Try(fetchMemory(modest)) {
		return modest
	}
	if least == fetchFreeBytes {
		return least
	}
	ctx, cancel := context.WithTimeout(ctx, f.maxDelay())
	defer cancel()
	if f.memory.Wait(ctx, fetchMemory(least)) != nil {
		return 0
	}
	return least
}
