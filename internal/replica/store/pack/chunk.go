// Package pack writes, verifies and reads the immutable files that hold a cluster's older records.
//
// A chunk has about 64 KiB of one topic's batches, in one zstd frame or split into two. A pack is a file of chunks and
// nothing else, so any zstd program decompresses it. A run is the packs of one range of positions, with an index file that
// finds their chunks.
package pack

import (
	"encoding/binary"
	"errors"

	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/wire/record"
)

// A chunk, decompressed. The headers come first, since like data compresses better together. Numbers are uvarints,
// and Δ marks a signed varint that counts from the end of the batch before, or from 0.
//
//	chunk   topic id | length of the headers | header... | records of all batches
//	header  Δ offset | Δ position | count | length of the records | Δ append time | Δ entry index | Δ bytes before
//	        | length of the done | done
const (
	chunkBytes     = 64 << 10
	minHeaderBytes = 8
	// smallChunkBytes is for topics with keys, since a read by key decompresses a chunk for one record.
	smallChunkBytes = 8 << 10
)

// chunkLimit returns the size at which a chunk takes no more batches.
func chunkLimit(rule manifest.Rule) int {
	if rule.Keys != record.NoKeys {
		return smallChunkBytes
	}
	return chunkBytes
}

var errMalformed = errors.New("malformed contents")

// Batch is a stored batch. A batch without Records is a hole: it only takes up offsets.
type Batch struct {
	record.Batch
	Topic       uint64
	Index       uint64 // of its entry
	BytesBefore uint64 // as commitlog.Link.Bytes; it stays when the batch is cut
	Done        string // the input that its atomic group finishes, or its transaction, as package catalog encodes it

	// Compressed, unless nil, stands in for Records, and the batch is no hole. Only Flush and Verify accept such a batch.
	Compressed *Compressed
}

// RecordBytes returns the size of the batch's records before compression.
func (b *Batch) RecordBytes() int {
	if b.Compressed != nil {
		return b.Compressed.Size
	}
	return len(b.Records)
}

// filter removes from batches the records that a manifest.Rule no longer retains. One goroutine uses it.
type filter struct {
	ranges  []manifest.Range
	piece   Batch
	decoded []byte // the records of a batch that was compressed
}

// each calls take for each stretch of b that the rule retains, with placeholders for erased records and
// holes for aborted ones. For example, if b
// has the offsets 10 to 19 and compaction has removed 13, take gets 10 to 12 and then 14 to 19. In a topic with keys,
// it also splits large stretches to fit a chunk. A piece is valid only during the call.
func (f *filter) each(b *Batch, rule *manifest.Rule, take func(*Batch)) {
	rest := b.Records
	at := b.First
	if rule.Aborted.Has(b.Topic, b.First) {
		// This comes before the next step. The leader may have known the abort, or not: both outputs must give the same result.
		rest = nil
	}
	if rule.Compacted != nil && len(rest) == 0 { // a gap serves as well as a hole from now on
		return
	}
	f.ranges = rule.Retained(f.ranges[:0], &b.Batch)
	skipTo := func(offset record.Offset) {
		for ; at < offset && len(rest) > 0; at++ {
			_, rest, _ = record.Cut(rest)
		}
	}
	for _, r := range f.ranges {
		p := &f.piece
		*p = *b
		skipTo(r.From)
		p.First = r.From
		p.Position = b.PositionOf(r.From)
		p.Count = uint32(r.To - r.From)
		p.Records = rest
		if r.To < b.Next() {
			skipTo(r.To)
			p.Records = p.Records[:len(p.Records)-len(rest)]
		}
		// An erased record leaves a placeholder, or the later records of its batch would get other offsets (S7).
		rule.Visibility(b.Topic).Show(&p.Batch)
		if rule.Keys == record.NoKeys || len(p.Records) <= smallChunkBytes {
			take(p)
		} else {
			p.split(smallChunkBytes, take)
		}
	}
}

// split calls take with consecutive pieces of b. Each piece ends with the record that brings it to size bytes. It
// overwrites b with each piece.
func (b *Batch) split(size int, take func(*Batch)) {
	rest := b.Records
	for len(rest) > 0 {
		b.Count = 0
		b.Records = rest
		for len(rest) > 0 && len(b.Records)-len(rest) < size {
			_, rest, _ = record.Cut(rest)
			b.Count++
		}
		b.Records = b.Records[:len(b.Records)-len(rest)]
		take(b)
		b.First = b.Next()
		b.Position = b.PositionAfter()
	}
}

// Span describes some consecutive batches of one topic. Count is less than Next - First if retention or compaction has
// removed offsets in between.
type Span struct {
	Topic         uint64
	First, Next   record.Offset
	Position, End record.Position
	Count         uint64
	Newest        int64  // the latest append time
	BytesBefore   uint64 // of the first batch
}

func (b *Batch) span() Span {
	return Span{b.Topic, b.First, b.Next(), b.Position, b.PositionAfter(), uint64(b.Count), b.Timestamp, b.BytesBefore}
}

// extend adds the records that follow those of s.
func (s *Span) extend(next Span) {
	if s.Count > 0 {
		next.First = s.First
		next.Position = s.Position
		next.Count = s.Count + next.Count
		next.Newest = max(s.Newest, next.Newest)
		next.BytesBefore = s.BytesBefore
	}
	*s = next
}

// precedes reports whether next may follow s in a run.
func (s *Span) precedes(next Span) bool {
	if s.Topic != next.Topic {
		return s.Topic < next.Topic
	}
	return s.Next <= next.First && s.End <= next.Position
}

// retained returns an upper bound on how many records of s the rule retains. isWhole reports that the rule neither
// removes nor erases any, so that the chunk can be copied as it is.
func (s *Span) retained(rule manifest.Rule) (count uint64, isWhole bool) {
	compacted := rule.Compacted.Count(s.First, s.Next)
	if compacted == uint64(s.Next-s.First) {
		return 0, false
	}
	count = s.Count
	isWhole = s.Position >= rule.Floor
	// Below the floor, queues may still pin the records of unfinished jobs.
	if s.End <= rule.Floor {
		count = min(rule.CountPinned(manifest.Range{From: s.First, To: s.Next}), s.Count)
		isWhole = count == s.Count
	}
	return count, isWhole && !rule.Visibility(s.Topic).Hides(s.First, s.Next) && compacted == 0
}

// deltas holds the previous batch's values, from which a header stores its differences. The previous offset and
// position come from the Span.
type deltas struct{ time, index, bytes uint64 }

// deltas returns the values of b, whose records have that size.
func (b *Batch) deltas(size uint64) deltas {
	return deltas{uint64(b.Timestamp), b.Index, b.BytesBefore + size}
}

// draft collects the batches of a chunk.
type draft struct {
	Span
	last             deltas
	headers, records []byte
	hasHole          bool
}

func (d *draft) size() int { return len(d.headers) + len(d.records) }

// add appends a batch. Of a compressed one, it takes only the header.
func (d *draft) add(b *Batch) {
	size := uint64(b.RecordBytes())
	h := binary.AppendVarint(binary.AppendVarint(d.headers, int64(b.First-d.Next)), int64(b.Position-d.End))
	h = binary.AppendUvarint(binary.AppendUvarint(h, uint64(b.Count)), size)
	for _, delta := range [...]uint64{uint64(b.Timestamp) - d.last.time, b.Index - d.last.index, b.BytesBefore - d.last.bytes} {
		h = binary.AppendVarint(h, int64(delta))
	}
	d.headers = append(binary.AppendUvarint(h, uint64(len(b.Done))), b.Done...)
	d.records = append(d.records, b.Records...)
	d.hasHole = d.hasHole || size == 0
	d.last = b.deltas(size)
	d.extend(b.span())
}

// take appends the chunk to dst, and empties the draft.
func (d *draft) take(dst []byte) []byte {
	dst = binary.AppendUvarint(binary.AppendUvarint(dst, d.Topic), uint64(len(d.headers)))
	dst = append(append(dst, d.headers...), d.records...)
	*d = draft{headers: d.headers[:0], records: d.records[:0]}
	return dst
}

// parser reads the fields of a chunk. After a failure it returns zeros.
type parser struct {
	rest      []byte
	hasFailed bool
}

func (p *parser) number() uint64 {
	v, n := binary.Uvarint(p.rest)
	if n <= 0 {
		*p = parser{hasFailed: true}
		return 0
	}
	p.rest = p.rest[n:]
	return v
}

func (p *parser) delta() uint64 {
	v := p.number()
	return v>>1 ^ -(v & 1)
}

func (p *parser) bytes(n uint64) (b []byte) {
	if n > uint64(len(p.rest)) {
		*p = parser{hasFailed: true}
		return nil
	}
	b, p.rest = p.rest[:n:n], p.rest[n:]
	return b
}

// headerReader reads the headers of a chunk.
type headerReader struct {
	parser
	topic uint64
	span  Span // of the batches so far
	last  deltas
}

// readHeaders returns readers for the headers of a chunk, and for what follows them.
func readHeaders(raw []byte) (h headerReader, records parser) {
	records.rest = raw
	h.topic = records.number()
	h.rest = records.bytes(records.number())
	return h, records
}

func (h *headerReader) hasNext() bool { return len(h.rest) > 0 }

// next returns a batch without its records, and their size.
func (h *headerReader) next() (b Batch, size uint64, _ error) {
	b.Topic = h.topic
	b.First = h.span.Next + record.Offset(h.delta())
	b.Position = h.span.End + record.Position(h.delta())
	b.Count = uint32(h.number())
	size = h.number()
	b.Timestamp = int64(h.last.time + h.delta())
	b.Index = h.last.index + h.delta()
	b.BytesBefore = h.last.bytes + h.delta()
	b.Done = string(h.bytes(h.number()))
	// Reads search a chunk by offset and by position, so both must ascend, without an empty batch or an overflow.
	advances := b.Next() > b.First && b.PositionAfter() > b.Position
	if h.hasFailed || !advances || !h.span.precedes(b.span()) {
		return b, 0, errMalformed
	}
	h.last = b.deltas(size)
	h.span.extend(b.span())
	return b, size, nil
}

// decodeChunk appends the batches of a chunk, which refer to raw, and returns their span.
func decodeChunk(dst []Batch, raw []byte) ([]Batch, Span, error) {
	h, records := readHeaders(raw)
	for h.hasNext() {
		b, size, err := h.next()
		if err != nil {
			return nil, h.span, err
		}
		b.Records = records.bytes(size)
		dst = append(dst, b)
	}
	if records.hasFailed || len(records.rest) > 0 || h.span.Count == 0 {
		return nil, h.span, errMalformed
	}
	return dst, h.span, nil
}
