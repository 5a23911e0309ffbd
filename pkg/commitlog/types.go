package commitlog

import (
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/logd-io/logd/internal/base/defaults"
	"github.com/logd-io/logd/pkg/vfs"
)

// Defaults and limits.
const (
	DefaultSegmentBytes = defaults.SegmentBytes
	DefaultCacheBytes   = 64 << 20
	// DefaultOffsetBatches makes a file of the offset index 1.75 MiB, or 3.25 MiB with links.
	DefaultOffsetBatches = 32 << 10
	// MaxEntryBytes limits the data of one entry, and with it the memory that
	// corrupt data can make a decoder allocate.
	MaxEntryBytes = 64 << 20
	// MaxDecodedBytes limits Applied.Decoded.
	MaxDecodedBytes = 1 << 20
)

// Options says where a log is and what its caller already knows about it.
type Options struct {
	FS  vfs.FS
	Dir string

	SegmentBytes int64 // size of a preallocated segment; 0: DefaultSegmentBytes
	CacheBytes   int64 // limit of the tail cache; 0: DefaultCacheBytes

	// ZeroAheadBytes is the largest number of zero bytes that a small Append writes after its entries, which makes
	// later syncs cheaper. [vfs.ZeroAheadBytes] returns a value for a directory. 0: none.
	ZeroAheadBytes int64

	OffsetBatches int // batches in a full file of the offset index; 0: DefaultOffsetBatches

	// VerifiedTo is the index of the newest valid checkpoint. Open neither reads
	// nor verifies segments that end at or below it. 0: it verifies all frames.
	VerifiedTo uint64
	// KnownCommit is the highest commit index that the caller knows, from its
	// checkpoints. The log never cuts an entry at or below it.
	KnownCommit uint64
	// Reset is the newest checkpoint if that checkpoint was installed from elsewhere and so empties the log; otherwise
	// it is nil. If the log's start is below the checkpoint, a crash interrupted Log.Reset. Open then empties the log
	// before it verifies anything, but keeps segments that continue from the checkpoint's entry. If it cannot
	// determine whether they do, it returns a *CorruptError.
	Reset *Start

	// AllowDamage lets Open succeed if Repair can repair the corruption that it finds.
	// The log is then quarantined, see Damage. Without AllowDamage, Open returns a
	// *CorruptError.
	AllowDamage bool
	// OnDamage is called for each run of corrupt entries that Open or a later call
	// finds. The goroutine that found it makes the call. OnDamage must not read entries or records, because a
	// read that meets new corruption waits for the call to return. May be nil.
	OnDamage func(Damage)
	// OnOffsetDamage is the same for files of the offset index.
	OnOffsetDamage func(OffsetDamage)

	// OnFatal is called once, after the first failure. The goroutine that met it
	// makes the call and holds no lock of the log. OnFatal may end that goroutine.
	// May be nil.
	OnFatal func(error)

	Logger     hclog.Logger          // nil: quiet
	Registerer prometheus.Registerer // nil: no metrics
}

// Entry is one entry of the replicated log. The log's cache, its callers and its
// readers share Data: it must not be changed once it was passed to the log.
type Entry struct {
	Index, Term uint64
	Type        uint8
	AppendedAt  int64 // unix ns
	Data        []byte
}

// Start is where a log begins: the entry just below its first one, and its first
// offset. It is zero if the log has its entries from the very first one on.
type Start struct{ Index, Term, Offset uint64 }

// Applied is a batch of records that the state machine accepted. The records are
// in Data[Pos:Pos+Len] of the entry at Index.
type Applied struct {
	FirstOffset uint64
	Count       uint32
	Index       uint64
	Pos, Len    uint32
	Timestamp   int64 // unix ns
	Link        Link
	// Decoded is 0 unless the Len bytes are a Zstandard frame. It is then the size of the records in that frame. Only a
	// linked batch can be compressed.
	Decoded uint32
}

// Link places a batch in a topic. Batches from before the first use of topics have the zero
// Link. All batches after the first linked one are linked.
type Link struct {
	Topic    uint64 // id, never 0, never reused
	Offset   uint64 // the offset of the batch's first record in its topic; a topic may begin at any offset
	Previous uint64 // position after the topic's previous linked batch; 0: none
	Bytes    uint64 // the size of the records of all earlier batches of the topic: the sum of their Size
	CRC      uint32 // CRC-32C of the batch's stored bytes, so that they can be read without the rest of the entry
}

// Chain names the linked batches of one topic at one moment. The caller keeps it: the log has no
// state for a topic.
type Chain struct {
	Topic uint64
	End   uint64 // position after its newest batch, at most Visible; 0: none
	Next  uint64 // offset after its newest batch
	Bytes uint64 // the total size of all its batches
	Floor uint64 // records at positions below max(Floor, Lowest) are no longer readable; Floor may lie inside a batch

	// MaxStored, unless it is 0, makes ReadChain return compressed batches undecoded. It limits the stored bytes of the read.
	MaxStored int
}

// RecordBatch is a batch that Read returns. Records is Count × {uvarint length,
// message}. It is shared and must not be changed.
type RecordBatch struct {
	FirstOffset uint64
	Count       uint32
	Timestamp   int64 // unix ns
	Records     []byte
	// Topic and TopicOffset are Link.Topic and Link.Offset. FirstOffset is the position.
	Topic, TopicOffset uint64
	// Frame and Decoded are set in place of Records for a compressed batch, but only with Chain.MaxStored.
	Frame   []byte
	Decoded uint32
}

// SlowSync is the duration from which an fdatasync is slow enough to report to an operator: about a heartbeat
// timeout. Append waits for the sync.
const SlowSync = 250 * time.Millisecond

// Stats describes a log at one moment.
type Stats struct {
	First, Last   uint64
	Committed     uint64 // highest commit index known
	Lowest, Next  uint64 // readable offsets
	Segments      int
	Bytes         int64 // the total size of segments, preallocated space included
	Unused        int64 // preallocated and not written yet, in the newest segment and in spares
	Going         int   // segments below the start that Sweep has yet to remove
	GoingBytes    int64 // size of these and of their offset files
	CacheBytes    int64
	CacheEntries  int
	Spare         bool          // the next segment is preallocated
	LastSync      time.Duration // how long the newest fdatasync of a segment took
	SlowSyncs     uint64        // how many fdatasyncs of segments took SlowSync or longer
	OffsetBatches uint64        // batches in the offset index, all its files together
	Damaged       uint64        // entries known to be corrupt
	Quarantined   bool          // corruption keeps the log from taking entries
	Scrub         Scrubbed
}
