package planted

// Batcher are bugs of pkg/replica/batcher.
type Batcher struct {
	// AckProposed: a batch is acknowledged when Raft has taken it.
	AckProposed bool
	// Early: offsets are what they seemed to become when the batch was proposed.
	Early bool
}
