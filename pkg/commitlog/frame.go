package commitlog

import (
	"encoding/binary"
	"hash/crc32"
)

// A frame is an entry on disk, little endian, at a byte offset that is a multiple of
// 8:
//
//	 0       4            8        16       24     25      26        28
//	+-------+------------+--------+--------+------+-------+---------+-------------+
//	| len   | header crc | index  | term   | type | flags | ordinal | payload crc |
//	| u32   | u32        | u64    | u64    | u8   | u8    | u16     | u32         |
//	+-------+------------+--------+--------+------+-------+---------+-------------+
//	 32               40               48                48+len
//	+----------------+----------------+------------------+----------------+
//	| appended at    | commit index   | payload          | zeros to a     |
//	| i64 unix ns    | u64            |                  | multiple of 8  |
//	+----------------+----------------+------------------+----------------+
//
// Both CRCs are crc32c. The header CRC covers bytes 0–4 and 8–48. It is seeded with the segment's id and the frame's
// byte offset, so a header verifies only where it was written (L5). The payload has its own CRC, stored in the header, so
// index and term are known even if the payload is corrupt.
//
// The ordinal counts the frames before this one in the same write. A power loss may leave any subset of a write's
// frames. Recovery therefore has to know whether two frames belong to the same write: if they do, an intact frame
// after a corrupt one does not prove that the corrupt one was ever synced. The commit index is the highest one that
// the log knew when it wrote the frame.
const (
	frameHeaderBytes = 48
	frameAlign       = 8
	// maxOrdinal limits the frames of one write. Append splits more frames into several writes.
	maxOrdinal = 1<<16 - 1
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// frameHeader is a decoded frame header.
type frameHeader struct {
	length     uint32
	payloadCRC uint32
	index      uint64
	term       uint64
	typ        uint8
	ordinal    uint16
	appendedAt int64
	commit     uint64
}

// bytes returns the size of the whole frame.
func (h *frameHeader) bytes() int64 { return frameBytes(int(h.length)) }

// frameBytes returns the size of a frame with that many bytes of payload.
func frameBytes(payload int) int64 {
	return frameHeaderBytes + (int64(payload)+frameAlign-1)&^(frameAlign-1)
}

func crc(b []byte) uint32 { return crc32.Checksum(b, castagnoli) }

// headerSeedMultiplier spreads the upper half of an id over the seed of headerCRC.
const headerSeedMultiplier = 0x9e3779b1

// headerCRC returns the CRC of the frame header b at byteOffset in the segment id. Its initial value
// differs for any two byte offsets in a segment, and for two segments except for one chance in 2^32.
// Every such difference changes the CRC.
func headerCRC(b []byte, id uint64, byteOffset int64) uint32 {
	seed := uint32(id) ^ uint32(id>>32)*headerSeedMultiplier
	seed += uint32(byteOffset / frameAlign)
	seed = crc32.Update(seed, castagnoli, b[0:4])
	return crc32.Update(seed, castagnoli, b[8:frameHeaderBytes])
}

var zeros [frameHeaderBytes]byte

// appendFrame appends e to buf, encoded as the frame at byteOffset in the segment id.
func appendFrame(buf []byte, e *Entry, id uint64, byteOffset int64, ordinal uint16, commit uint64) []byte {
	begin := len(buf)
	buf = append(buf, zeros[:]...)
	h := buf[begin:]
	le := binary.LittleEndian
	le.PutUint32(h[0:], uint32(len(e.Data)))
	le.PutUint64(h[8:], e.Index)
	le.PutUint64(h[16:], e.Term)
	h[24] = e.Type
	le.PutUint16(h[26:], ordinal)
	le.PutUint32(h[28:], crc(e.Data))
	le.PutUint64(h[32:], uint64(e.AppendedAt))
	le.PutUint64(h[40:], commit)
	le.PutUint32(h[4:], headerCRC(h, id, byteOffset))
	buf = append(buf, e.Data...) // a copy, so that frames are written together, with one call
	pad := frameBytes(len(e.Data)) - frameHeaderBytes - int64(len(e.Data))
	return append(buf, zeros[:pad]...)
}

// decodeHeader decodes the frame header that b begins with. b is at byteOffset in the segment id. ok
// is false if no header verifies there.
func decodeHeader(b []byte, id uint64, byteOffset int64) (h frameHeader, ok bool) {
	if len(b) < frameHeaderBytes {
		return h, false
	}
	le := binary.LittleEndian
	h = frameHeader{
		length:     le.Uint32(b[0:]),
		index:      le.Uint64(b[8:]),
		term:       le.Uint64(b[16:]),
		typ:        b[24],
		ordinal:    le.Uint16(b[26:]),
		payloadCRC: le.Uint32(b[28:]),
		appendedAt: int64(le.Uint64(b[32:])),
		commit:     le.Uint64(b[40:]),
	}
	// The cheap tests come first: a search calls this for every byte offset.
	if h.index == 0 || h.length > MaxEntryBytes || b[25] != 0 {
		return h, false
	}
	return h, le.Uint32(b[4:]) == headerCRC(b, id, byteOffset)
}

// hasValidPayload reports whether b, a whole frame with the header h, holds the payload that was
// written, and zeros after it.
func (h *frameHeader) hasValidPayload(b []byte) bool {
	end := frameHeaderBytes + int(h.length)
	if int64(len(b)) < h.bytes() || crc(b[frameHeaderBytes:end]) != h.payloadCRC {
		return false
	}
	return isAllZeros(b[end:h.bytes()])
}

func isAllZeros(b []byte) bool {
	for _, z := range b {
		if z != 0 {
			return false
		}
	}
	return true
}

// entry returns the entry in b, a whole frame with the header h. Its data is a part of b.
func (h *frameHeader) entry(b []byte) Entry {
	end := frameHeaderBytes + int(h.length)
	return Entry{
		Index:      h.index,
		Term:       h.term,
		Type:       h.typ,
		AppendedAt: h.appendedAt,
		Data:       b[frameHeaderBytes:end:end],
	}
}
