package consume

import (
	"sort"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/logd-io/logd/internal/base/limits/membudget"
	"github.com/logd-io/logd/internal/base/rpc/buffers"
	"github.com/logd-io/logd/internal/base/rpc/burst"
	"github.com/logd-io/logd/internal/wire/batched"
	"github.com/logd-io/logd/internal/wire/record"
)

// The memory that a chunk takes in addition to its messages. It counts towards the rings' size limits.
const (
	chunkOverhead = 360 // with its slot in a ring
	batchEndBytes = 16
)

// chunk has consecutive records of one fetched message, encoded as the ConsumeResponses that every client of its hub gets, or the one
// response of a hole. Once it is published it never changes, so any number of streams can send its messages at the same time.
type chunk struct {
	first, next record.Offset     // it has the offsets [first, next)
	endPosition record.Position   // the position after the last record
	batches     []batchEnd        // the stored batches that its records come from; none for a hole
	state       record.CleanState // of the node's read
	fetched     time.Time
	msgs        burst.Messages // one for each record; one for all in a hub with batches
	isFrame     bool           // that one has the records as a compressed frame
	servedBy    string         // the node that the records came from
	size        int64          // in bytes, with the overhead

	// refs is the reference count of msgs: one for the ring, and one for each tail that is sending the chunk. After the last
	// release, the memory is reused as soon as the transports have written it.
	refs atomic.Int32
}

// batchEnd has the append time of a chunk's records below next.
type batchEnd struct {
	next     record.Offset
	appended int64 // 0: the node did not send it
}

func (c *chunk) isHole() bool { return len(c.batches) == 0 }

// appendTime returns the append time of one of c's records, or 0 in a hole.
func (c *chunk) appendTime(offset record.Offset) int64 {
	if c.isHole() {
		return 0
	}
	return c.batches[sort.Search(len(c.batches), func(i int) bool { return c.batches[i].next > offset })].appended
}

// from returns the messages that start at the given offset. That of a hole has its last offset. The caller frees them.
func (c *chunk) from(cursor record.Offset) burst.Messages {
	return c.msgs.From(c.msgs.Count() - int(c.next-cursor))
}

// batchFrom is from for the records of a hub with batches. It returns their one response.
func (c *chunk) batchFrom(cursor record.Offset, account *membudget.Account) mem.Buffer {
	whole := c.msgs.First()
	defer whole.Free()
	if c.isFrame && cursor > c.first {
		return skipInFrame(whole.ReadOnlyData(), uint32(cursor-c.first), account)
	}
	start := 0
	for range cursor - c.first {
		_, _, size := protowire.ConsumeField(whole.ReadOnlyData()[start:])
		start += size
	}
	return whole.Slice(start, whole.Len())
}

// skipInFrame returns a copy of a response with one frame, whose client skips so many more records. The account pays for it.
func skipInFrame(response []byte, more uint32, account *membudget.Account) mem.Buffer {
	buf := buffers.Pool.Get(len(response) + batched.MaxFrameOverhead)
	*buf = (*buf)[:0]
	for frame := range batched.Frames(response) {
		h, _ := batched.HeaderOf(frame) // the fetch has checked it
		*buf = batched.AppendFrame(*buf, frame, h.Skip+more)
	}
	return account.Share(buf)
}

func (c *chunk) retain() { c.refs.Add(1) }

func (c *chunk) release() {
	if c.refs.Add(-1) == 0 {
		c.msgs.Free()
	}
}

// chunkBuilder encodes the chunks of a fetch.
type chunkBuilder struct {
	withTimes, withBatches bool

	open *chunk // nil between chunks
	msgs burst.Builder
}

// addRecords adds as many records of b as fit, and at least one to an empty chunk. rest has the records of b from the chunk's
// end on. It returns those that remain.
func (cb *chunkBuilder) addRecords(b record.Batch, rest []byte) ([]byte, error) {
	c := cb.open
	times := record.Times{IsWanted: cb.withTimes, Appended: b.Timestamp}
	at := c.next
	for ; at < b.Next(); at++ {
		rec, after, err := record.Cut(rest)
		if err != nil {
			return nil, record.ErrMalformedFetch
		}
		if !cb.tryAdd(rec, at, times) {
			break
		}
		rest = after
	}
	if at > c.next {
		c.next = at
		c.endPosition = b.PositionOf(at)
		c.batches = append(c.batches, batchEnd{at, b.Timestamp})
	}
	return rest, nil
}

// tryAdd encodes a record, unless the chunk is full.
func (cb *chunkBuilder) tryAdd(rec []byte, at record.Offset, times record.Times) bool {
	switch size := times.ConsumeResponseSize(len(rec), at); {
	case cb.withBatches && cb.msgs.HasRoomToJoin(size):
		cb.msgs.Join(size, func(to []byte) []byte { return times.AppendBatchedRecord(to, rec, at) })
	case !cb.withBatches && cb.msgs.HasRoomFor(size):
		cb.msgs.Add(size, func(to []byte) []byte { return times.AppendConsumeResponse(to, rec, at) })
	default:
		return false
	}
	return true
}

// addHole makes the chunk, which is empty, the rest of the hole b.
func (cb *chunkBuilder) addHole(b record.Batch) {
	cb.msgs.Add(record.MaxOffsetField, func(to []byte) []byte { return record.AppendHoleResponse(to, b.Next()) })
	cb.open.next = b.Next()
	cb.open.endPosition = b.PositionAfter()
}

// addFrame makes the chunk, which is empty, the rest of the batch b, whose records are in f.
func (cb *chunkBuilder) addFrame(b record.Batch, f fetchedFrame) {
	c := cb.open
	skip := uint32(c.first - b.First)
	cb.msgs.Add(len(f.encoded)+batched.MaxFrameOverhead, func(to []byte) []byte { return batched.AppendFrame(to, f.encoded, skip) })
	c.isFrame = true
	c.next = b.Next()
	c.endPosition = f.endPosition
	c.batches = []batchEnd{{c.next, b.Timestamp}} // only done tokens need exact times, and cursors get no frames
}

// take ends the chunk. The caller releases it.
func (cb *chunkBuilder) take() *chunk {
	c := cb.open
	cb.open = nil
	c.msgs = cb.msgs.Take()
	c.size = int64(chunkOverhead + cap(c.batches)*batchEndBytes + c.msgs.Memory())
	c.retain()
	return c
}
