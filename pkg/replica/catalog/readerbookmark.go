package catalog

import (
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/logd-io/logd/pkg/record"
)

// readerBookmark is where a Reader continues. Its size does not depend on the number of partitions.
//
// The text is URL-safe base64, without padding, of these bytes. The numbers are uvarints.
//
//	version | hash of the cluster's id (8) | hash of the query (8) | the six numbers below | CRC-32 of all that (4)
type readerBookmark struct {
	topicID    uint64
	position   record.Position
	index      uint64 // the node had applied no later entry
	offsetSum  uint64 // over all partitions, of the first offset that the reader has not got
	floorSum   uint64 // over all partitions, of how far the floor was beyond the position
	horizonSum uint64 // over all partitions, of the horizon
}

const (
	bookmarkVersion = 1
	// maxBookmarkText is the length of the text if each number has ten bytes.
	maxBookmarkText = 108
)

func (b *readerBookmark) numbers() []*uint64 {
	return []*uint64{&b.topicID, (*uint64)(&b.position), &b.index, &b.offsetSum, &b.floorSum, &b.horizonSum}
}

func (b *readerBookmark) encode(q *Query) string {
	data := []byte{bookmarkVersion}
	data = binary.BigEndian.AppendUint64(data, xxhash.Sum64String(q.Cluster))
	data = binary.BigEndian.AppendUint64(data, q.hash())
	for _, n := range b.numbers() {
		data = binary.AppendUvarint(data, *n)
	}
	data = binary.BigEndian.AppendUint32(data, crc32.ChecksumIEEE(data))
	return base64.RawURLEncoding.EncodeToString(data)
}

var errMalformedBookmark = fmt.Errorf("%w: it is incomplete or was changed; pass it exactly as you got it", ErrBookmark)

// parseBookmark returns the bookmark that a reader of the same query has made.
func parseBookmark(text string, q *Query) (b readerBookmark, _ error) {
	const header, trailer = 1 + 8 + 8, 4
	if len(text) > maxBookmarkText {
		return b, errMalformedBookmark
	}
	data, err := base64.RawURLEncoding.DecodeString(text)
	if err != nil || len(data) < header+trailer {
		return b, errMalformedBookmark
	}
	data, checksum := data[:len(data)-trailer], data[len(data)-trailer:]
	switch {
	case crc32.ChecksumIEEE(data) != binary.BigEndian.Uint32(checksum):
		return b, errMalformedBookmark
	case data[0] != bookmarkVersion:
		return b, fmt.Errorf("%w: it has version %d, and this node knows only %d; upgrade the node", ErrBookmark, data[0], bookmarkVersion)
	case binary.BigEndian.Uint64(data[1:]) != xxhash.Sum64String(q.Cluster):
		return b, fmt.Errorf("%w: it comes from another cluster; begin again without it", ErrBookmark)
	case binary.BigEndian.Uint64(data[9:]) != q.hash():
		return b, fmt.Errorf("%w: it belongs to another topic, partition, direction or start; repeat those of the first request", ErrBookmark)
	}
	rest := data[header:]
	for _, n := range b.numbers() {
		value, size := binary.Uvarint(rest)
		if size <= 0 {
			return readerBookmark{}, errMalformedBookmark
		}
		*n = value
		rest = rest[size:]
	}
	if len(rest) > 0 || b.topicID == 0 {
		return readerBookmark{}, errMalformedBookmark
	}
	return b, nil
}

// hash covers the fields that a resumed reader must repeat. With others, the bookmark's position would skip or repeat records.
func (q *Query) hash() uint64 {
	data := fmt.Appendf(nil, "%q %d %t", q.Topic, q.Partition, q.Backward)
	for _, number := range slices.Sorted(maps.Keys(q.Offsets)) {
		data = fmt.Appendf(data, " %d:%d", number, q.Offsets[number])
	}
	return xxhash.Sum64(data)
}
