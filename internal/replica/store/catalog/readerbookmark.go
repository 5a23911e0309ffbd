package catalog

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/logd-io/logd/internal/wire/record"
)

// readerBookmark is where a Reader continues. Its size does not depend on the number of partitions.
//
// The text is URL-safe base64, without padding, of these bytes. The numbers are uvarints.
//
//	version | hash of the cluster's id (8) | hash of the query (8) | the numbers below | CRC-32 of all that (4)
type readerBookmark struct {
	topicID    uint64
	position   record.Position
	index      uint64 // the node had applied no later entry
	offsetSum  uint64 // over all partitions, of the first offset that the reader has not got
	floorSum   uint64 // over all partitions, of how far the floor was beyond the position
	horizonSum uint64 // over all partitions, of the horizon
	// cleanIndex names an entry. The reader has got each tombstone that had taken effect by then, or has not got the records
	// that it deletes. So it may miss those tombstones (K2). 0: no such entry is known.
	cleanIndex uint64

	firstOffset record.Offset // Query.Offset
	from, until bound         // as far as they still matter
	hasUntil    uint64        // 0 or 1
}

const (
	bookmarkVersion = 1
	// maxBookmarkText is the length of the text if each number is as long as it can be.
	maxBookmarkText = 203
)

func (b *readerBookmark) numbers() [14]*uint64 {
	return [...]*uint64{
		&b.topicID, (*uint64)(&b.position), &b.index, &b.offsetSum, &b.floorSum, &b.horizonSum, &b.cleanIndex, (*uint64)(&b.firstOffset),
		(*uint64)(&b.from.position), &b.from.last, &b.from.offsetSum, (*uint64)(&b.until.position), &b.until.last, &b.hasUntil,
	}
}

// bookmarkHeader returns the bytes that precede the numbers in each bookmark of a query.
func bookmarkHeader(q *Query) []byte {
	data := binary.BigEndian.AppendUint64([]byte{bookmarkVersion}, xxhash.Sum64String(q.Cluster))
	return binary.BigEndian.AppendUint64(data, q.hash())
}

func (r *Reader) appendBookmark(text []byte, b readerBookmark) []byte {
	r.page.scratch = b.appendTo(append(r.page.scratch[:0], r.header...))
	return base64.RawURLEncoding.AppendEncode(text, r.page.scratch)
}

// appendTo appends the numbers and the checksum to a header.
func (b *readerBookmark) appendTo(data []byte) []byte {
	for _, n := range b.numbers() {
		data = binary.AppendUvarint(data, *n)
	}
	return binary.BigEndian.AppendUint32(data, crc32.ChecksumIEEE(data))
}

// pageMarks is what it takes to make the bookmark for any record of the last page.
type pageMarks struct {
	start      readerBookmark    // before the page, without floorSum
	offsetSums []uint64          // after each batch
	floors     []record.Position // those of the partitions' start floors that lie beyond start
	scratch    []byte
}

// bookmarkAt returns the bookmark at a position of the last page.
func (r *Reader) bookmarkAt(position record.Position, offsetSum uint64) readerBookmark {
	b := r.page.start
	b.position = position
	b.offsetSum = offsetSum
	for _, floor := range r.page.floors {
		b.floorSum += distance(position, floor)
	}
	if !r.query.Backward && position >= b.from.position { // each partition has reached its start
		b.from = bound{}
	}
	return b
}

// Bookmark returns an opaque text with which another reader continues after the last page, on any node of the cluster. It has
// at most 203 characters, all safe in a URL. Before the first successful Read, it is the bookmark of the query.
func (r *Reader) Bookmark() string {
	if r.bookmark.topicID == 0 {
		return ""
	}
	return string(r.appendBookmark(nil, r.bookmark))
}

// AppendBookmarkBefore appends the bookmark with which another reader begins with the last page.
func (r *Reader) AppendBookmarkBefore(text []byte) []byte {
	return r.appendBookmark(text, r.bookmarkAt(r.page.start.position, r.page.start.offsetSum))
}

// AppendBookmarkAfter appends the bookmark with which another reader continues after the record at an offset of page[i]. The
// page is the last one. Backward, that reader continues with the offset below.
func (r *Reader) AppendBookmarkAfter(text []byte, page []PartitionBatch, i int, offset record.Offset) []byte {
	b := &page[i]
	if r.query.Backward { // it checks no sums
		return r.appendBookmark(text, r.bookmarkAt(b.PositionOf(offset), 0))
	}
	unread := uint64(b.Next() - (offset + 1))
	return r.appendBookmark(text, r.bookmarkAt(b.PositionOf(offset)+1, r.page.offsetSums[i]-unread))
}

var errMalformedBookmark = fmt.Errorf("%w: it is incomplete or was changed; pass it exactly as you got it", ErrBookmark)

// parseBookmark returns the bookmark that a reader with the header own has made.
func parseBookmark(text string, own []byte) (b readerBookmark, _ error) {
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
	case !bytes.Equal(data[1:9], own[1:9]):
		return b, fmt.Errorf("%w: it comes from another cluster; begin again without it", ErrBookmark)
	case !bytes.Equal(data[9:header], own[9:]):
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
	if len(rest) > 0 || b.topicID == 0 || b.hasUntil > 1 {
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
