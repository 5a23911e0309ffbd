package record

// The limits on the offsets that a Kafka group commits.
const (
	// MaxCommitMetadata is how many bytes a client may store with an offset.
	MaxCommitMetadata = 4096
	// MaxCommitOffsets is how many partitions one call to a node, or one entry, may name.
	MaxCommitOffsets = 2000
	// MaxCommitBytes is how many bytes their names and metadata may have together.
	MaxCommitBytes = 512 << 10
)
