package read

import (
	"encoding/binary"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/logd-io/logd/internal/base/rpc/burst"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
)

// This file encodes frames. The catalog has decided that they may leave the node.
//
// A frame's data is the last field at each level of a message. So all that precedes it is one head, and the data can follow
// without a copy.

// Field numbers of log.v1.ConsumeResponse and CompressedRecords, and of node.v1.FetchResponse and Batch.
const (
	responseCompressed = 16

	compressedFirst       = 1
	compressedCount       = 2
	compressedData        = 3
	compressedSize        = 4
	compressedTimeCounts  = 6
	compressedAppendTimes = 7

	fetchBatches = 1

	batchFirst       = 1
	batchCount       = 2
	batchTimestamp   = 4
	batchPosition    = 5
	batchCompressed  = 6
	batchEndPosition = 7
)

// maxResponseDecoded limits what the frames of one ConsumeResponse decode to, but for a single frame. A client decodes all
// of a response before it delivers a record.
const maxResponseDecoded = 1 << 20

// frameLimit returns the largest frame that the next ConsumeResponses may have. A frame cannot be split. So a slow client gets
// the records of a large one instead, and makes the server hold no larger messages than without frames.
func (q *readCall) frameLimit(gathered *burst.Builder) catalog.FrameLimit {
	switch {
	case !q.takesFrames:
		return catalog.NoFrames
	case gathered.TakesWhole(catalog.MaxFrameBytes):
		return catalog.MaxFrameBytes
	}
	return burst.MaxJoinedBytes - 2*maxOwnFields
}

// frameTally counts the frames of one ConsumeResponse. A response has either frames or records.
type frameTally struct{ decoded int }

func (t *frameTally) isEmpty() bool { return t.decoded == 0 }

// canJoin reports whether the response has frames, and takes a further one.
func (t *frameTally) canJoin(f *catalog.Frame) bool {
	return !t.isEmpty() && t.decoded+f.Size <= maxResponseDecoded
}

func (t *frameTally) add(f *catalog.Frame) { t.decoded += f.Size }

// consumedFrameHead returns what precedes f.Data in a ConsumeResponse.
func consumedFrameHead(f *catalog.Frame) []byte {
	return appendHead(nil, responseCompressed, compressedHead(f), f)
}

// fetchedFrameHead returns what precedes f.Data in a FetchResponse. A caller without positions gets offsets in their place.
func fetchedFrameHead(f *catalog.Frame, withPositions bool) []byte {
	position, end := f.Position(), f.PositionAfter()
	if !withPositions {
		position, end = record.Position(f.First), record.Position(f.Next())
	}
	var scratch [128]byte
	batch := appendNumber(scratch[:0], batchFirst, uint64(f.First))
	batch = appendNumber(batch, batchCount, uint64(f.Count))
	batch = appendNumber(batch, batchTimestamp, uint64(f.Timestamp()))
	batch = appendNumber(batch, batchPosition, uint64(position))
	batch = appendNumber(batch, batchEndPosition, uint64(end))
	batch = appendHead(batch, batchCompressed, compressedHead(f), f)
	return appendHead(nil, fetchBatches, batch, f)
}

// compressedHead returns what precedes f.Data in a CompressedRecords.
func compressedHead(f *catalog.Frame) []byte {
	var counts, times []byte
	count := uint64(0)
	for i, a := range f.Appends {
		count += uint64(a.Count)
		if i+1 < len(f.Appends) && f.Appends[i+1].Timestamp == a.Timestamp {
			continue
		}
		counts = protowire.AppendVarint(counts, count)
		times = binary.LittleEndian.AppendUint64(times, uint64(a.Timestamp))
		count = 0
	}
	const maxOtherFields = 48
	head := make([]byte, 0, len(counts)+len(times)+maxOtherFields)
	head = appendNumber(head, compressedFirst, uint64(f.First))
	head = appendNumber(head, compressedCount, uint64(f.Count))
	head = appendNumber(head, compressedSize, uint64(f.Size))
	head = appendBytes(head, compressedTimeCounts, counts)
	head = appendBytes(head, compressedAppendTimes, times)
	return appendHead(head, compressedData, nil, f)
}

// appendHead appends the beginning of a field whose content is head, followed by f.Data.
func appendHead(to []byte, field protowire.Number, head []byte, f *catalog.Frame) []byte {
	to = protowire.AppendTag(to, field, protowire.BytesType)
	to = protowire.AppendVarint(to, uint64(len(head)+len(f.Data)))
	return append(to, head...)
}
