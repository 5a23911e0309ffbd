package commitlog

import (
	"encoding/binary"
	"slices"
)

// The offset index is in files <first offset>.off (decimal), little endian. Each has a header,
// and a record for each applied batch, in offset order. The header is as long as a record.
//
//	 0        8       16       24    28
//	+--------+-------+--------+-----+-------+
//	| magic  | first | floor  | crc | zeros |     header
//	|        | u64   | u64    | u32 |       |
//	+--------+-------+--------+-----+-------+
//	 0        8       16      24         32     36    40    44      48    52   56
//	+--------+-------+-------+----------+------+-----+-----+-------+-----+------+
//	| first  | entry | time  | newest   | count| pos | len | frame | crc | zero |    LOGDOFF1
//	| offset | index | i64   | time i64 | u32  | u32 | u32 | /8 u32| u32 | u32  |
//	+--------+-------+-------+----------+------+-----+-----+-------+-----+------+
//
// "newest time" is the highest time of this and all earlier records, which allows a binary search by time. "frame" is
// where the entry's frame begins in its segment. "pos" and "len" say where the batch's records are in the entry's
// data. "floor" is the floor that the start record had when the file was created.
//
// Linked batches are in files with the magic LOGDOFF2. Their records begin with the same 48 bytes:
//
//	 48      56       64         72      80     88        92      96         98         100 104
//	+-------+--------+----------+-------+------+---------+-------+----------+----------+-----+
//	| topic | offset | previous | bytes | skip | records | depth | previous | skip     | crc |
//	| u64   | u64    | u64      | u64   | u64  | crc u32 | u32   | slot u16 | slot u16 | u32 |
//	+-------+--------+----------+-------+------+---------+-------+----------+----------+-----+
//
// The record of a compressed batch has no space for a further field. But its numbers are below 2^21, so "count" and "len"
// take the decoded size in their upper bits:
//
//	count  low 11 bits of the decoded size | count, 21 bits
//	len    1 | high 10 bits of the decoded size | len, 21 bits
//
// The types Link and shortcuts describe these fields. A file never mixes formats, so the last LOGDOFF1 file may be
// sealed before it is full. The name of the next file says where it ends.
//
// These files are derived from the entries and never trusted (L9). They are written in place and synced late. A record
// that does not verify ends the index. A reader accepts a byte offset only if the frame there has the expected entry index,
// or if the records there match Link.CRC.
const (
	offsetSuffix      = ".off"
	offsetHeaderBytes = 28 // without the zeros
)

// The bits of "count" and "len" for a compressed batch.
const (
	compressedFlag = 1 << 31
	numberBits     = 21
	numberMask     = 1<<numberBits - 1
	lowSizeBits    = 32 - numberBits
)

// fitsRecord reports whether a record of the index can hold a.
func (a *Applied) fitsRecord() bool {
	if a.Decoded == 0 {
		return a.Link.Topic == 0 || a.Len < compressedFlag
	}
	return a.Link.Topic != 0 && a.Decoded <= MaxDecodedBytes && a.Count <= numberMask && a.Len <= numberMask
}

// offsetFormat is the format of a file of the index. Its value is the size of a record.
type offsetFormat int

const (
	plainFormat  offsetFormat = 56
	linkedFormat offsetFormat = 104
)

// bytes returns the size of a record, and of the header.
func (f offsetFormat) bytes() int { return int(f) }

// checksummedBytes returns how many bytes of a record come before its checksum.
func (f offsetFormat) checksummedBytes() int {
	if f == linkedFormat {
		return 100
	}
	return 48
}

func (f offsetFormat) magic() string {
	if f == linkedFormat {
		return "LOGDOFF2"
	}
	return "LOGDOFF1"
}

// batch is a record of the offset index.
type batch struct {
	Applied
	shortcuts
	newest     int64 // highest Timestamp of this and all earlier batches
	byteOffset int64 // the byte at which the entry's frame begins in its segment
	slot       int   // number of the record in its file; not stored

	withEntry bool // a read returns the entry's data in place of the records; not stored
}

// next returns the offset after the batch.
func (b *batch) next() uint64 { return b.FirstOffset + uint64(b.Count) }

// topicNext returns the offset after a linked batch in its topic.
func (b *batch) topicNext() uint64 { return b.Link.Offset + uint64(b.Count) }

// isFiller reports whether b is a placeholder that a repair wrote for a batch below the log's start.
func (b *batch) isFiller() bool { return b.byteOffset == 0 }

// format returns the format of the files that can hold b.
func (b *batch) format() offsetFormat {
	if b.Link.Topic != 0 {
		return linkedFormat
	}
	return plainFormat
}

// append appends the record of b to buf.
func (f offsetFormat) append(buf []byte, b *batch) []byte {
	begin := len(buf)
	buf = slices.Grow(buf, f.bytes())[:begin+f.bytes()]
	r := buf[begin:]
	clear(r)
	le := binary.LittleEndian
	le.PutUint64(r[0:], b.FirstOffset)
	le.PutUint64(r[8:], b.Index)
	le.PutUint64(r[16:], uint64(b.Timestamp))
	le.PutUint64(r[24:], uint64(b.newest))
	count, length := b.Count, b.Len
	if b.Decoded != 0 {
		count |= b.Decoded << numberBits
		length |= compressedFlag | b.Decoded>>lowSizeBits<<numberBits
	}
	le.PutUint32(r[32:], count)
	le.PutUint32(r[36:], b.Pos)
	le.PutUint32(r[40:], length)
	le.PutUint32(r[44:], uint32(b.byteOffset/frameAlign))
	if f == linkedFormat {
		le.PutUint64(r[48:], b.Link.Topic)
		le.PutUint64(r[56:], b.Link.Offset)
		le.PutUint64(r[64:], b.Link.Previous)
		le.PutUint64(r[72:], b.Link.Bytes)
		le.PutUint64(r[80:], b.skip)
		le.PutUint32(r[88:], b.Link.CRC)
		le.PutUint32(r[92:], b.depth)
		le.PutUint16(r[96:], b.previousSlot)
		le.PutUint16(r[98:], b.skipSlot)
	}
	le.PutUint32(r[f.checksummedBytes():], crc(r[:f.checksummedBytes()]))
	return buf
}

// decode decodes the record at the beginning of r into b, and reports whether it verifies. slot is the record's number
// in its file.
func (f offsetFormat) decode(r []byte, slot int, b *batch) bool {
	le := binary.LittleEndian
	b.FirstOffset = le.Uint64(r[0:])
	b.Index = le.Uint64(r[8:])
	b.Timestamp = int64(le.Uint64(r[16:]))
	b.newest = int64(le.Uint64(r[24:]))
	b.Count = le.Uint32(r[32:])
	b.Pos = le.Uint32(r[36:])
	b.Len = le.Uint32(r[40:])
	b.byteOffset = int64(le.Uint32(r[44:])) * frameAlign
	b.slot = slot
	b.Decoded = 0
	if f == linkedFormat && b.Len&compressedFlag != 0 {
		b.Decoded = b.Count>>numberBits | (b.Len&^compressedFlag)>>numberBits<<lowSizeBits
		if b.Decoded == 0 || b.Decoded > MaxDecodedBytes {
			return false
		}
		b.Count &= numberMask
		b.Len &= numberMask
	}
	b.Link = Link{}
	b.shortcuts = shortcuts{}
	if f == linkedFormat {
		b.Link.Topic = le.Uint64(r[48:])
		b.Link.Offset = le.Uint64(r[56:])
		b.Link.Previous = le.Uint64(r[64:])
		b.Link.Bytes = le.Uint64(r[72:])
		b.skip = le.Uint64(r[80:])
		b.Link.CRC = le.Uint32(r[88:])
		b.depth = le.Uint32(r[92:])
		b.previousSlot = le.Uint16(r[96:])
		b.skipSlot = le.Uint16(r[98:])
	}
	return b.Count > 0 && crc(r[:f.checksummedBytes()]) == le.Uint32(r[f.checksummedBytes():])
}

// offsetHeader is the header of a file of the index.
type offsetHeader struct {
	format offsetFormat
	first  uint64 // the file's first offset
	floor  uint64 // the floor of the start record under which the file was created
}

func (h offsetHeader) encode() []byte {
	b := make([]byte, h.format.bytes())
	copy(b, h.format.magic())
	binary.LittleEndian.PutUint64(b[8:], h.first)
	binary.LittleEndian.PutUint64(b[16:], h.floor)
	binary.LittleEndian.PutUint32(b[24:], crc(b[:24]))
	return b
}

// decodeOffsetHeader decodes the header that b begins with. ok is false if it does not verify.
func decodeOffsetHeader(b []byte) (h offsetHeader, ok bool) {
	le := binary.LittleEndian
	for _, f := range []offsetFormat{plainFormat, linkedFormat} {
		if len(b) >= f.bytes() && string(b[:8]) == f.magic() {
			return offsetHeader{f, le.Uint64(b[8:]), le.Uint64(b[16:])}, crc(b[:24]) == le.Uint32(b[24:])
		}
	}
	return h, false
}
