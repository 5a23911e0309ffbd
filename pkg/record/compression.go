package record

// Compression says whether the leader compresses a topic's records before it replicates them. Packs are compressed in
// either case. The values are those of log.v1.Compression.
type Compression uint8

// The values of Compression.
const (
	NoCompression Compression = iota
	Zstd
)
