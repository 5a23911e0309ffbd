package planted

// Repair lists the bugs for pkg/replica/repair.
type Repair struct {
	// NoProof: a peer's entries replace damaged ones without proof that they are the right entries.
	NoProof bool
}

// Reserve lists the bugs for pkg/replica/reserve.
type Reserve struct {
	// NoLastRecords: a node whose disk is almost full refuses even the records that were already in flight.
	NoLastRecords bool
}

// Import lists the test switches for an import by pkg/replica/offline.
type Import struct {
	// SegmentBytes is the size of a segment; 0: as in production.
	SegmentBytes int64
}
