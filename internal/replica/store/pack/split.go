package pack

import (
	"encoding/binary"
	"errors"
	"hash/crc32"

	"github.com/logd-io/logd/internal/wire/record"
)

// A split chunk stores its records in a frame of their own. That frame can come from the log and go to a client without
// being decoded. The headers must not go along, since they have the done tokens of other topics.
//
//	split chunk  guard | frame with all that precedes the records | frame with the records
//	guard        guardMagic u32 | 4 u32 | CRC-32C of both frames u32
//
// The guard lets a node notice corruption without decoding the records. It is a skippable frame, so a zstd program gives
// the same bytes as for a chunk of one frame. Chunk.Prefix says where the frame with the records begins.
const (
	guardMagic = 0x184D2A5C
	guardBytes = 12

	// minSplitBytes is the size of records from which a chunk is split. A merge copies such a chunk without repacking it,
	// and the further frames add only about 30 bytes.
	minSplitBytes = chunkBytes / 4
	// maxSplitBytes bounds what a client must decompress at once. Only placeholders can take a chunk beyond it.
	maxSplitBytes = record.MaxProduceBatch + chunkBytes
)

var errWrongGuard = errors.New("a chunk fails its checksum")

// IsSplit reports whether the records of k have a frame of their own. Such a chunk has no holes.
func (k *Chunk) IsSplit() bool { return k.Prefix != 0 }

// recordBytes returns the size of the chunk's records, decompressed.
func (k *Chunk) recordBytes() int64 { return k.Raw - k.Headers }

// isWorthSplitting reports whether a chunk with that many records, of that total size, is to be split.
func isWorthSplitting(count uint64, size int) bool {
	isLarge := count == 1 && record.IsLarge(size)
	return minSplitBytes <= size && size <= maxSplitBytes && !isLarge
}

// guardOf returns the guard for the two frames of a split chunk.
func guardOf(frames []byte) (guard [guardBytes]byte) {
	binary.LittleEndian.PutUint32(guard[0:], guardMagic)
	binary.LittleEndian.PutUint32(guard[4:], crc32.Size)
	binary.LittleEndian.PutUint32(guard[8:], crc32.Checksum(frames, castagnoli))
	return guard
}

// splitFrames checks the stored bytes of a split chunk against its guard, and returns its two frames.
func (k *Chunk) splitFrames(stored []byte) (headers, records []byte, _ error) {
	if !k.hasValidSplit() || int64(len(stored)) != k.Stored {
		return nil, nil, errMalformed
	}
	if [guardBytes]byte(stored) != guardOf(stored[guardBytes:]) {
		return nil, nil, errWrongGuard
	}
	return stored[guardBytes:k.Prefix], stored[k.Prefix:k.Stored:k.Stored], nil
}

// hasValidSplit reports whether the index divides the chunk into two parts, both as it is stored and decompressed.
func (k *Chunk) hasValidSplit() bool {
	dividesStored := guardBytes < k.Prefix && k.Prefix < k.Stored && k.Stored <= maxFrameBytes
	dividesRaw := 0 < k.Headers && k.Headers < k.Raw && k.Raw <= maxFrameBytes
	return dividesStored && dividesRaw
}
