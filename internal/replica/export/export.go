// Package export defines the file that 'logd inspect export' and 'logd backup' write and 'logd inspect import'
// reads: records with their offsets and times, and checksums over all of it.
//
// It is a file format outside the replica's four layers, and never imports the leader layer. It reads all released versions.
package export

import (
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
)

// An export is a header, batches in offset order, and an end, little endian:
//
//	header  magic 8B "LOGDEXP1" | version u32 = 1 | cluster uuid 36B | first offset u64
//	        | made at i64, unix ns | crc u32
//	batch   kind u8 = 1 | first offset u64 | count u32 | timestamp i64 | records bytes u32
//	        | crc u32, of the 25 bytes before | records | crc u32, of the records
//	end     kind u8 = 2 | next offset u64 | batches u64 | crc u32, of all before the end
//	        | crc u32, of the 21 bytes before
//
// records is count × {uvarint length, log.v1.Record}. Nothing follows the end.
// Offsets go on from one batch to the next without a gap.
//
// Version 1, above, holds the topic "default" alone. Version 2 differs in this:
//
//	header  has the number of topics in place of the first offset; they follow, sorted by name
//	topic   first offset u64 | next offset u64 | age i64, ns | id u64 | name bytes u8
//	        | crc u32, of the 33 bytes before | name | crc u32, of the name
//	batch   has the number of its topic u32, from 0, before its first crc
//	end     has the number of records in place of the next offset
//
// In version 2, the batches are in the order in which the cluster accepted them, and cover exactly the offset range of
// each topic. Cursors and queues come between the topics and the batches, sorted:
//
//	frame  kind u8 = 3 | item bytes u32 | crc u32, of the 5 bytes before | item | crc u32, of the item
//	item   what entry.Progress.Append writes; it begins with 0 or 1
//
// Version 3 uses the messages of package row, so a new property needs no new layout. A topic is a frame of kind 4 with
// the message of Topic.fields. A queue takes several items:
//
//	queue  2 | the message of entry.Progress.RowFields
//	page   3 | the message of jobs.Page.Fields; one or more cover the queue's offsets from 0 to Next
//
// A cursor with a clean offset has the first of these items alone.
//
// Below the Floor of a topic, the batches cover exactly the offsets of its queues' jobs. Above it, a topic with keys may
// have holes: batches with a count and no records. The end does not count them as records.
//
// Version 4 has the layout of version 3. Its number tells an older program that a message has a field of format 4.
// Pages of settled letters, which cover no offsets, precede the other pages of their queue.
//
// Version 5 has the same layout again. A topic may have LogAppendTime and EndsWithErasedKey. With HasTransactions, it may
// have holes even without keys.
// In a topic with a LargestPart, a batch of one record may exceed 1 MiB up to that size.
//
// Version 6 adds KeepsNulls, Gaps, DeletedQueues and AgeRaises to a topic. The batches leave the gaps out.
const (
	magic         = "LOGDEXP1"
	version       = 1
	versionTopics = 2
	topicBytes    = 8 + 8 + entry.TopicConfigSize + 8 + 1 + 4
	frameBytes    = 1 + 4 + 4
	headerBytes   = 8 + 4 + 36 + 8 + 8 + 4
	batchBytes    = 1 + 8 + 4 + 8 + 4 + 4
	endBytes      = 1 + 8 + 8 + 4 + 4
	kindBatch     = 1
	kindEnd       = 2
	kindConsumer  = 3
	kindTopic     = 4

	// maxFrameBytes bounds the memory that a reader allocates for a frame. None reaches this limit.
	maxFrameBytes = 2 << 20
)

// From 3 on, versions have the numbers of the formats.
const (
	versionJobs = 3 // the first with the jobs of format 3
	// VersionKeptNulls is the first version with Topic.KeepsNulls and Topic.Gaps.
	VersionKeptNulls = 6
	// MaxVersion is the newest version that this release reads.
	MaxVersion = VersionKeptNulls
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Error describes a defect in an export, and where it is.
type Error struct {
	Place  int64 // byte offset in the file
	Reason string
}

func (e *Error) Error() string {
	return fmt.Sprintf("the backup or export is incomplete or corrupt at byte %d: %s", e.Place, e.Reason)
}

// Header begins an export.
type Header struct {
	Cluster   string
	First     record.Offset // offset of its first record; 0 from version 2 on
	MadeAt    int64         // unix ns
	Topics    []Topic       // nil in version 1
	Consumers []Consumer    // sorted; nil in version 1
}

// version returns the lowest version that holds h, so that older programs read as many files as possible.
func (h Header) version() uint32 {
	switch format := h.neededFormat(); {
	case len(h.Topics) == 0:
		return version
	case format != 0:
		return uint32(format)
	case slices.ContainsFunc(h.Topics, needsRow), slices.ContainsFunc(h.Consumers, func(c Consumer) bool { return c.Pages != nil || c.Clean != 0 }):
		return versionJobs
	}
	return versionTopics
}

// Format returns the oldest format with tables that can store the contents of the export.
func (h Header) Format() int { return max(h.neededFormat(), entry.FormatTables) }

func (h Header) neededFormat() (format int) {
	configs := make(map[string]record.TopicConfig, len(h.Topics))
	for i := range h.Topics {
		format = max(format, h.Topics[i].neededFormat())
		configs[h.Topics[i].Name] = h.Topics[i].Config
	}
	for i := range h.Consumers {
		c := &h.Consumers[i]
		format = max(format, entry.ConsumerFormat(&c.Progress, c.Pages), entry.SharedQueueFormat(&c.Progress, configs[c.Topic]))
	}
	return format
}

// Batch is a batch of an export.
type Batch struct {
	Topic       string // a Reader always sets it; a Writer takes "" as "default"
	FirstOffset record.Offset
	Count       uint32
	Timestamp   int64 // unix ns
	Records     []byte
}

// Cut drops the records at and after the given offset. The batch must have at least one record before that offset.
func (e *Batch) Cut(to record.Offset) {
	if e.FirstOffset+record.Offset(e.Count) <= to {
		return
	}
	e.Count = uint32(to - e.FirstOffset)
	if len(e.Records) > 0 {
		e.Records = record.Slice(e.Records, 0, uint64(e.Count))
	}
}
