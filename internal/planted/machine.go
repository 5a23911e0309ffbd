package planted

// Machine lists the bugs for pkg/replica/machine, and the sizes of its tables.
type Machine struct {
	// NoSequence: a batch is accepted whatever its sequence is.
	NoSequence bool
	// NewOffsets: a duplicate is answered with the offsets that it would get if it were new.
	NewOffsets bool
	// ExpireByClock: producers are forgotten by the clock of each node.
	ExpireByClock bool
	// ApplyAgain: an entry that was applied is applied again.
	ApplyAgain bool
	// LoseKeys: a machine that is restored has no request keys.
	LoseKeys bool
	// OffsetIsPosition: a part is acknowledged with its position in place of its offset.
	OffsetIsPosition bool
	// RefusalEndsBatch: a refused part keeps the producer's sequence from moving on.
	RefusalEndsBatch bool
	// RewindKeepsEpoch: the tokens of a cursor stay valid when it is rewound.
	RewindKeepsEpoch bool
	// DoneFinishesEarlier: a queue that finishes a record forgets the open ones before it.
	DoneFinishesEarlier bool
	// OutputAgain: an atomic group of parts is appended although a cursor or queue has already finished its input
	// record.
	OutputAgain bool
	// MaxTopics, if not 0, is a limit from the node's own configuration, used in place of the replicated one.
	MaxTopics uint32
	// MaxProducers and MaxKeys are the sizes of the tables; 0: as in production.
	MaxProducers, MaxKeys int
}
