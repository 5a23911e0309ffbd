package commitlog

import (
	"errors"
	"fmt"
	"math"
)

// ReadChain returns complete consecutive batches of a topic, beginning with the batch that contains offset, which is
// an offset in the topic. It returns at least one batch, and more while they fit in maxBytes, but may stop earlier.
// The fields of an *OutOfRangeError are offsets in the topic, too. The function alloc provides memory as for ReadInto;
// if it is nil, ReadChain allocates. It decodes compressed batches, unless c.MaxStored is set. Either way, maxBytes counts
// their decoded size.
//
// ReadChain reads only the topic's parts of entries, and verifies them against Link.CRC. It reports
// corruption as Read does, and never waits for a writer.
func (l *Log) ReadChain(c Chain, offset uint64, maxBytes int, alloc func(int) []byte) ([]RecordBatch, error) {
	if err := l.check(); err != nil {
		return nil, err
	}
	if alloc == nil {
		alloc = allocOnHeap
	}
	list := batchPool.Get().(*[]batch)
	defer batchPool.Put(list)
	for {
		found, err := l.offsets.findChain(c, offset, min(maxBytes, maxReadBytes), *list)
		*list = found[:0]
		if err != nil {
			return nil, err
		}
		var out []RecordBatch
		if c.MaxStored > 0 {
			out, err = l.readLinked(withinStored(found, c.MaxStored), offset, alloc)
		} else {
			out, err = l.readDecoded(found, maxBytes, alloc, func(alloc func(int) []byte) ([]RecordBatch, error) {
				return l.readLinked(found, offset, alloc)
			})
		}
		var expired *OutOfRangeError
		if !errors.As(err, &expired) {
			return out, err
		}
		// The record expired during the read: look again, for the topic's own range.
	}
}

// SeekChain returns the offset of the topic's first readable record at or after position, and
// Link.Bytes of its batch. It returns c.Next and c.Bytes if there is no such record.
func (l *Log) SeekChain(c Chain, position uint64) (offset, bytes uint64, err error) {
	if err := l.check(); err != nil {
		return 0, 0, err
	}
	return l.offsets.seekChain(c, position)
}

// FindInChain returns the batch of a topic that contains the given topic offset, without reading its records.
// Its errors are those of ReadChain.
func (l *Log) FindInChain(c Chain, offset uint64) (Applied, error) {
	if err := l.check(); err != nil {
		return Applied{}, err
	}
	found, err := l.offsets.findChain(c, offset, 0, nil)
	if err != nil {
		return Applied{}, err
	}
	return found[0].Applied, nil
}

// BatchAt returns the published batch that contains position, or an *OutOfRangeError. It finds every batch from Start
// on, even below Lowest. It finds earlier batches as long as the offset index still has them.
func (l *Log) BatchAt(position uint64) (Applied, error) {
	if err := l.check(); err != nil {
		return Applied{}, err
	}
	return l.offsets.batchAt(position)
}

// readLinked returns the first of the found batches, and maybe the following ones, as they are stored. offset is a topic
// offset within the first.
func (l *Log) readLinked(found []batch, offset uint64, alloc func(int) []byte) ([]RecordBatch, error) {
	if out := l.readParts(found, alloc); len(out) > 0 {
		return out, nil
	}
	return l.readWithEntry(&found[0], offset, alloc)
}

// readWithEntry is the fallback for a batch b whose records could not be read on their own. It reads b's complete
// entry, which shows whether the entry or the offset index is corrupt, and records that corruption. offset is a topic
// offset within b.
func (l *Log) readWithEntry(b *batch, offset uint64, alloc func(int) []byte) ([]RecordBatch, error) {
	out, err := l.readInto(asStored, b.FirstOffset+offset-b.Link.Offset, 0, alloc)
	if err != nil {
		return nil, err
	}
	stored := out[0].Records
	if b.Decoded != 0 {
		stored = out[0].Frame
	}
	if crc(stored) != b.Link.CRC {
		return nil, l.offsets.reportCorruptedRecord(b, fmt.Sprintf("the records at position %d have another checksum than their link", b.FirstOffset))
	}
	return out[:1], nil
}

// maxPartGap is the largest gap between the records of two batches that is cheaper to read than to skip with a second
// read.
const maxPartGap = 4 << 10

// span is a run of one topic's batches in a segment, which one read fetches.
type span struct {
	segment    *segment // its handle is acquired
	batches    []batch
	begin, end int64 // byte offsets
	records    int64 // bytes that belong to the batches
}

// isDense reports whether at least half of the span is records. A dense span is read directly into the caller's
// memory. Any other span fits into a window's buffer, and its records are copied from there.
func (s *span) isDense() bool { return s.end-s.begin <= 2*s.records }

// memory returns how many bytes of the caller's memory the span takes.
func (s *span) memory() int64 {
	if s.isDense() {
		return s.end - s.begin
	}
	return s.records
}

// recordsByteOffset returns where in its segment the records of b begin.
func (b *batch) recordsByteOffset() int64 { return b.byteOffset + frameHeaderBytes + int64(b.Pos) }

// readParts returns the batches with their records, up to the first one that it cannot read or
// verify, for whatever reason.
func (l *Log) readParts(found []batch, alloc func(int) []byte) []RecordBatch {
	out := make([]RecordBatch, 0, len(found))
	l.mu.RLock()
	out, _ = l.appendCached(out, found) // stops at a batch that reaches beyond its entry's data
	segments := l.segments
	corruption := l.corruption
	start := l.start.Index
	l.mu.RUnlock()
	if len(out) > 0 {
		l.metrics.hits.Inc()
		return out
	}
	l.metrics.misses.Inc()
	for i := range found {
		if index := found[i].Index; index <= start || len(corruption.runs) > 0 && corruption.at(index) != nil {
			found = found[:i]
			break
		}
	}
	spans, size := planSpans(segments, found)
	if len(spans) == 0 {
		return nil
	}
	memory := alloc(int(size))
	intact := true
	for i := range spans {
		s := &spans[i]
		if intact {
			out, intact = s.read(out, memory[:s.memory()])
			memory = memory[s.memory():]
		}
		s.segment.handle.drop()
	}
	return out
}

// planSpans divides batches into spans, up to the first batch whose segment is gone. It
// also returns the memory that they take. The caller drops the segment handle of each span.
func planSpans(segments []*segment, found []batch) (spans []span, size int64) {
	for len(found) > 0 {
		n := segmentsUpTo(segments, found[0].Index)
		if n == 0 || found[0].Len > MaxEntryBytes {
			break
		}
		if !segments[n-1].handle.acquire() {
			break
		}
		nextSegment := uint64(math.MaxUint64)
		if n < len(segments) {
			nextSegment = segments[n].first
		}
		s := span{segment: segments[n-1], begin: found[0].recordsByteOffset(), end: found[0].recordsByteOffset()}
		taken := 0
		for taken < len(found) && found[taken].Index < nextSegment {
			if !s.tryExtend(&found[taken]) {
				break
			}
			taken++
		}
		s.batches = found[:taken]
		found = found[taken:]
		spans = append(spans, s)
		size += s.memory()
	}
	return spans, size
}

// tryExtend extends the span to the end of b, and reports false if b is too far away for that.
func (s *span) tryExtend(b *batch) bool {
	gap := b.recordsByteOffset() - s.end
	longer := span{begin: s.begin, end: b.recordsByteOffset() + int64(b.Len), records: s.records + int64(b.Len)}
	fitsBuffer := longer.isDense() || longer.end-longer.begin <= windowBytes
	if gap < 0 || gap > maxPartGap || !fitsBuffer {
		return false
	}
	s.end = longer.end
	s.records = longer.records
	return true
}

// read appends the span's batches to out, up to the first one that does not verify. It stores their records in the
// given buffer. intact is true if all batches verify.
func (s *span) read(out []RecordBatch, memory []byte) (_ []RecordBatch, intact bool) {
	buf := memory
	dense := s.isDense()
	if !dense {
		w := newWindow(s.segment, s.end)
		defer w.free()
		buf = w.storage[:s.end-s.begin]
	}
	if readFull(s.segment.handle.file, buf, s.begin) != nil {
		return out, false
	}
	for i := range s.batches {
		b := &s.batches[i]
		records := buf[b.recordsByteOffset()-s.begin:][:b.Len:b.Len]
		// This read skips the frame's checksums, so only the link's checksum keeps wrong bytes from a client (L9).
		if crc(records) != b.Link.CRC {
			return out, false
		}
		if !dense {
			copy(memory, records)
			records, memory = memory[:b.Len:b.Len], memory[b.Len:]
		}
		out = append(out, b.toRecordBatch(records))
	}
	return out, true
}
