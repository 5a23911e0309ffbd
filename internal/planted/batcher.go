package planted

// Batcher lists the bugs for pkg/replica/batcher.
type Batcher struct {
	// AckProposed: a batch is acknowledged when Raft has taken it.
	AckProposed bool
	// PredictedOffsets: a batch gets the offsets that were predicted when it was proposed.
	PredictedOffsets bool
}
