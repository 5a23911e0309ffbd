package commitlog

import (
	"encoding/binary"
	"testing"

	"github.com/stretchr/testify/require"
)

// Each target corrects the checksum before it decodes, or the decoder would refuse nearly all inputs.

func FuzzFrame(f *testing.F) {
	e := Entry{Index: 7, Term: 3, Data: []byte("hello")}
	f.Add(appendFrame(nil, &e, 9, 64, 0, 0), uint64(9), uint32(8))
	f.Add(appendFrame(nil, &Entry{Index: 1}, 1<<32, 64, 9, 1), uint64(1)<<32, uint32(8))
	f.Fuzz(func(t *testing.T, b []byte, id uint64, at uint32) {
		byteOffset := int64(at) * frameAlign
		if len(b) >= frameHeaderBytes {
			binary.LittleEndian.PutUint32(b[4:], headerCRC(b, id, byteOffset))
		}
		h, ok := decodeHeader(b, id, byteOffset)
		if !ok {
			return
		}
		require.LessOrEqual(t, h.length, uint32(MaxEntryBytes))
		require.NotZero(t, h.index)
		if int64(len(b)) >= h.bytes() {
			end := frameHeaderBytes + int(h.length)
			binary.LittleEndian.PutUint32(b[28:], crc(b[frameHeaderBytes:end]))
			binary.LittleEndian.PutUint32(b[4:], headerCRC(b, id, byteOffset))
			h, ok = decodeHeader(b, id, byteOffset)
			require.True(t, ok)
			if h.hasValidPayload(b) {
				got := h.entry(b)
				require.Equal(t, b[:h.bytes()], appendFrame(nil, &got, id, byteOffset, h.ordinal, h.commit), "the encoding must be canonical")
			}
		}
	})
}

func FuzzOffsetRecord(f *testing.F) {
	f.Add(plainFormat.append(nil, &batch{Applied: Applied{FirstOffset: 1, Count: 2, Index: 3, Pos: 4, Len: 5, Timestamp: 6}, newest: 7, byteOffset: 64}))
	f.Add(linkedFormat.append(nil, &batch{Applied: Applied{Count: 1, Link: Link{2, 3, 4, 5, 6}}, shortcuts: shortcuts{7, 8, 9, 10}}))
	f.Add(linkedFormat.append(nil, &batch{Applied: Applied{Count: numberMask, Len: numberMask, Decoded: MaxDecodedBytes - 1, Link: Link{Topic: 2}}}))
	f.Fuzz(func(t *testing.T, b []byte) {
		for _, format := range []offsetFormat{plainFormat, linkedFormat} {
			if len(b) < format.bytes() {
				return
			}
			n := format.checksummedBytes()
			binary.LittleEndian.PutUint32(b[n:], crc(b[:n]))
			if r := (batch{}); format.decode(b, 0, &r) {
				require.NotZero(t, r.Count)
				require.Equal(t, b[:n+4], format.append(nil, &r)[:n+4], "the encoding must be canonical")
			}
		}
	})
}

func FuzzSmallFiles(f *testing.F) {
	for _, magic := range []string{startMagic, durableMagic} {
		b := make([]byte, smallFileBytes)
		encodeSmall(b, magic, [5]uint64{1, 2, 3, 4, 1})
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		if len(b) >= smallFileBytes {
			binary.LittleEndian.PutUint32(b[48:], crc(b[:48]))
		}
		for _, magic := range []string{startMagic, durableMagic} {
			if v, ok := decodeSmall(b, magic); ok {
				again := make([]byte, smallFileBytes)
				encodeSmall(again, magic, v)
				require.Equal(t, again[:52], b[:52], "the encoding must be canonical")
			}
		}
	})
}

func FuzzSegmentName(f *testing.F) {
	f.Add(segmentName(17, 5<<32|9))
	f.Add("00000000000000000001-.seg")
	f.Fuzz(func(t *testing.T, name string) {
		if first, id, ok := parseSegmentName(name); ok {
			require.Equal(t, name, segmentName(first, id))
		}
	})
}
