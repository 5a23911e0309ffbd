package commitlog

import (
	"errors"
	"fmt"
	"io"
	"sort"
	"sync"
)

// maxReadBytes limits one Read, whatever its caller asks for.
const maxReadBytes = 16 << 20

// One disk read may span twice the bytes of records that the caller asks for, plus readSlack. The allowance is needed
// because frames have headers, and entries hold more than records.
const readSlack = 64 << 10

var batchPool = sync.Pool{New: func() any { return new([]batch) }}

// Read returns complete batches, beginning with the one that contains the offset off. It returns at least one batch,
// and more while they fit in maxBytes, but may stop earlier. It returns an *OutOfRangeError if off is outside [Lowest,
// Visible). It decodes compressed batches, and maxBytes counts their decoded size.
//
// Read verifies what comes from the disk against its frame's checksum. It never waits for
// a writer, and any number of readers may call it.
func (l *Log) Read(off uint64, maxBytes int) ([]RecordBatch, error) {
	return l.ReadInto(off, maxBytes, allocOnHeap)
}

func allocOnHeap(n int) []byte { return make([]byte, n) }

// ReadInto is like Read, but reads into memory that the caller provides. For each disk read it calls alloc(n), which
// returns n bytes that need not be zeroed. That usually happens once, and never for plain batches in the tail cache.
// The batches' records are in that memory, or in memory that never changes. The caller may reuse its memory when it no
// longer needs the batches.
func (l *Log) ReadInto(off uint64, maxBytes int, alloc func(n int) []byte) ([]RecordBatch, error) {
	return l.readInto(asRecords, off, maxBytes, alloc)
}

// readForm says what a read returns of each batch.
type readForm uint8

const (
	asRecords readForm = iota
	asStored           // the records, or their frame
	asEntries          // all the data of its entry
)

// readInto is ReadInto for any form.
func (l *Log) readInto(form readForm, off uint64, maxBytes int, alloc func(n int) []byte) ([]RecordBatch, error) {
	if err := l.check(); err != nil {
		return nil, err
	}
	found := batchPool.Get().(*[]batch)
	defer func() {
		*found = (*found)[:0]
		batchPool.Put(found)
	}()
	maxBytes = min(maxBytes, maxReadBytes)
	for {
		l.mu.RLock()
		generation := l.generation
		l.mu.RUnlock()
		out, err := l.read(form, off, maxBytes, found, alloc)
		if err == nil {
			return out, nil
		}
		// A read that overlapped a cut or a repair may fail on an intact log, and must not report corruption.
		if !l.hasChanged(generation) {
			var corrupt *CorruptError
			if errors.As(err, &corrupt) && corrupt.Index != 0 {
				err = l.scrubber.examine(corrupt.Index, err)
			}
			return nil, err
		}
		// The entry expired, or was reset or repaired, during the read: look again.
	}
}

// read is one attempt of ReadInto. list is a reusable buffer for the batches that it finds.
func (l *Log) read(form readForm, off uint64, maxBytes int, list *[]batch, alloc func(int) []byte) ([]RecordBatch, error) {
	entries := form == asEntries
	found, err := l.offsets.findAbove(entries, off, maxBytes, (*list)[:0])
	for i := range found {
		found[i].withEntry = entries
	}
	*list = found
	if err != nil {
		return nil, err
	}
	read := func(alloc func(int) []byte) ([]RecordBatch, error) { return l.readFound(found, maxBytes, alloc) }
	if form == asRecords {
		return l.readDecoded(found, maxBytes, alloc, read)
	}
	return read(alloc)
}

// readFound returns the first of the found batches, and maybe the following ones, as they are stored.
func (l *Log) readFound(found []batch, maxBytes int, alloc func(int) []byte) (_ []RecordBatch, err error) {
	out := make([]RecordBatch, 0, len(found))
	l.mu.RLock()
	if l.closed {
		l.mu.RUnlock()
		return nil, ErrClosed
	}
	out, err = l.appendCached(out, found)
	if err != nil {
		l.mu.RUnlock()
		return nil, err
	}
	if len(out) > 0 {
		l.mu.RUnlock()
		l.metrics.hits.Inc()
		return out, nil
	}
	first := found[0].Index
	if first <= l.start.Index || first > l.last.index {
		l.mu.RUnlock()
		return nil, l.noRecordsError(&found[0])
	}
	if d := l.corruption.at(first); d != nil {
		l.mu.RUnlock()
		return nil, d.corruptError(first)
	}
	s := l.acquireSegment(first)
	// Batches of the next segment are left to the next Read.
	if i := segmentsUpTo(l.segments, first); i < len(l.segments) {
		next := l.segments[i].first
		found = found[:sort.Search(len(found), func(i int) bool { return found[i].Index >= next })]
	}
	l.mu.RUnlock()
	defer s.handle.drop()
	l.metrics.misses.Inc()
	return l.readFrames(s, withinOneRead(found, int64(maxBytes)), out, alloc)
}

// appendCached appends the given batches to out, with their records from the tail cache. It stops at the first batch
// whose entry is not cached. The caller holds mu.
func (l *Log) appendCached(out []RecordBatch, found []batch) ([]RecordBatch, error) {
	for i := range found {
		b := &found[i]
		cached, ok := l.cache.get(b.Index)
		if !ok {
			break
		}
		out, ok = b.appendRecords(out, cached.entry.Data)
		if !ok {
			return out, l.noRecordsError(b)
		}
	}
	return out, nil
}

// withinOneRead returns the leading batches that are close enough to the first one to be fetched with one disk read.
// Consecutive batches can be far apart, because any number of entries without a batch may lie between them. The first entry
// is read whole anyway, so its batches stay.
func withinOneRead(found []batch, maxBytes int64) []batch {
	n := len(found)
	for found[n-1].Index != found[0].Index && found[n-1].frameEnd()-found[0].byteOffset > 2*maxBytes+readSlack {
		n--
	}
	return found[:n]
}

// frameEnd returns a lower bound for the byte offset where the frame of b's entry ends.
func (b *batch) frameEnd() int64 { return b.byteOffset + frameBytes(int(b.Pos)+int(b.Len)) }

// readFrames appends to out the records of the batches, whose entries are in s. It reads s once, and again
// only if the first frame is longer than its batches suggest.
func (l *Log) readFrames(s *segment, found []batch, out []RecordBatch, alloc func(int) []byte) ([]RecordBatch, error) {
	begin := point{found[0].Index, found[0].byteOffset}
	last := &found[len(found)-1]
	limit := s.frameEnd()
	end := min(last.frameEnd(), limit)
	if begin.byteOffset < segmentHeaderBytes || end < begin.byteOffset+frameHeaderBytes {
		end = begin.byteOffset
	}
	var buf []byte
	if end > begin.byteOffset {
		buf = alloc(int(end - begin.byteOffset))
	}
	n, err := s.handle.file.ReadAt(buf, begin.byteOffset)
	if n < len(buf) && !errors.Is(err, io.EOF) {
		return nil, fmt.Errorf("read %s at %d: %w", s.path, begin.byteOffset, shortReadError(n, len(buf), err))
	}
	clear(buf[n:]) // the file is too short: zeros do not verify
	h, ok := decodeHeader(buf, s.id, begin.byteOffset)
	if !ok || h.index != begin.index {
		// Either the offset index or the frame is corrupt. Reading the entry by its index shows which.
		e, err := s.entry(begin.index)
		if err != nil {
			return nil, err
		}
		return l.appendFromEntry(out, found, e)
	}
	if n := h.bytes(); n > int64(len(buf)) {
		frame := alloc(int(n))
		if err := readFull(s.handle.file, frame[copy(frame, buf):], begin.byteOffset+int64(len(buf))); errors.Is(err, io.EOF) {
			return nil, s.corruptError(begin, "the file is too short")
		} else if err != nil {
			return nil, fmt.Errorf("read %s at %d: %w", s.path, begin.byteOffset, err)
		}
		buf = frame
	}
	for len(found) > 0 {
		p := point{found[0].Index, found[0].byteOffset}
		at := p.byteOffset - begin.byteOffset
		if at < 0 || at+frameHeaderBytes > int64(len(buf)) {
			break
		}
		h, ok := decodeHeader(buf[at:], s.id, p.byteOffset)
		if !ok || at+h.bytes() > int64(len(buf)) {
			if ok || len(out) > 0 {
				break // buf has only a part of the frame; the next Read begins with it
			}
			return nil, s.corruptError(p, "frame header checksum mismatch")
		}
		e, err := s.decodeEntry(buf[at:], p)
		if err != nil {
			if len(out) > 0 {
				break // the next Read returns the error
			}
			return nil, err
		}
		out, err = l.appendFromEntry(out, found, e)
		if err != nil {
			return nil, err
		}
		found = found[1:]
		for len(found) > 0 && found[0].Index == e.Index {
			found = found[1:]
		}
	}
	return out, nil
}

// appendFromEntry appends the given batches to out, with their records from e. It stops at the first batch of another
// entry.
func (l *Log) appendFromEntry(out []RecordBatch, found []batch, e Entry) ([]RecordBatch, error) {
	for i := range found {
		if found[i].Index != e.Index {
			break
		}
		var ok bool
		out, ok = found[i].appendRecords(out, e.Data)
		if !ok {
			return nil, l.noRecordsError(&found[i])
		}
	}
	return out, nil
}

// appendRecords slices b's records out of its entry's data, and appends the resulting RecordBatch to out. ok is false
// if the data is too short.
func (b *batch) appendRecords(out []RecordBatch, data []byte) (_ []RecordBatch, ok bool) {
	end := uint64(b.Pos) + uint64(b.Len)
	if end > uint64(len(data)) {
		return out, false
	}
	if !b.withEntry {
		data = data[b.Pos:end:end]
	}
	return append(out, b.toRecordBatch(data)), true
}

// toRecordBatch returns the RecordBatch with b's metadata and the given stored bytes.
func (b *batch) toRecordBatch(stored []byte) RecordBatch {
	out := RecordBatch{
		FirstOffset: b.FirstOffset,
		Count:       b.Count,
		Timestamp:   b.Timestamp,
		Topic:       b.Link.Topic,
		TopicOffset: b.Link.Offset,
	}
	if b.Decoded != 0 && !b.withEntry {
		out.Frame = stored
		out.Decoded = b.Decoded
	} else {
		out.Records = stored
	}
	return out
}

// noRecordsError returns the *CorruptError for a batch whose records are not where the offset index says.
func (l *Log) noRecordsError(b *batch) error {
	return &CorruptError{Path: l.disk.dir, Index: b.Index,
		Reason: fmt.Sprintf("the offset index places offset %d where its entry has no records", b.FirstOffset)}
}
