package consume

import (
	"sync/atomic"
	"time"

	"github.com/logd-io/logd/internal/limits/membudget"
	"github.com/logd-io/logd/internal/rpc/burst"
	"github.com/logd-io/logd/pkg/record"
)

// chunkOverhead is the memory that a chunk and its slot in a ring take in addition to the messages. It counts towards
// the rings' size limits.
const chunkOverhead = 344

// chunk has consecutive records, each encoded as the ConsumeResponse that every client of its hub gets, or the one response of a hole.
// It never changes, so any number of streams can send its messages at the same time.
type chunk struct {
	first       record.Offset     // the offset of the first record
	endPosition record.Position   // the position after the last record
	appended    int64             // the append time of all its records; 0: the node did not send it
	holeEnd     record.Offset     // 0: it has records
	state       record.CleanState // of the node's read
	fetched     time.Time
	msgs        burst.Messages
	servedBy    string // the node that the records came from
	size        int64  // in bytes, with the overhead

	// refs is the reference count: one for the ring, and one for each tail that is sending the chunk. After the last
	// release, the memory is reused as soon as the transports have written it.
	refs atomic.Int32
}

func (c *chunk) offsetAfter() record.Offset {
	return max(c.holeEnd, c.first+record.Offset(c.msgs.Count()))
}

// from returns the messages that start at the given offset. That of a hole has its last offset. The caller frees them.
func (c *chunk) from(cursor record.Offset) burst.Messages {
	return c.msgs.From(c.msgs.Count() - int(c.offsetAfter()-cursor))
}

func (c *chunk) retain() { c.refs.Add(1) }

func (c *chunk) release() {
	if c.refs.Add(-1) == 0 {
		c.msgs.Free()
	}
}

// nextChunk encodes a prefix of the given records, whose offsets are [first, offsetAfter). It takes as many as fit into one
// burst, and at least one. It also returns the remaining records. The caller releases the chunk.
func nextChunk(account *membudget.Account, records []byte, first, offsetAfter record.Offset, times record.Times) (c *chunk, rest []byte, err error) {
	b := burst.Builder{Account: account}
	for at := first; at < offsetAfter; at++ {
		rec, after, err := record.Cut(records)
		if err != nil {
			return nil, nil, record.ErrMalformedFetch
		}
		size := times.ConsumeResponseSize(len(rec), at)
		if !b.HasRoomFor(size) {
			break
		}
		b.Add(size, func(to []byte) []byte { return times.AppendConsumeResponse(to, rec, at) })
		records = after
	}
	return newChunk(first, &b), records, nil
}

// holeChunk returns the chunk of the hole [first, end). The caller releases it.
func holeChunk(account *membudget.Account, first, end record.Offset) *chunk {
	b := burst.Builder{Account: account}
	b.Add(record.MaxOffsetField, func(to []byte) []byte { return record.AppendHoleResponse(to, end) })
	c := newChunk(first, &b)
	c.holeEnd = end
	return c
}

func newChunk(first record.Offset, b *burst.Builder) *chunk {
	c := &chunk{first: first, msgs: b.Take()}
	c.size = int64(chunkOverhead + c.msgs.Memory())
	c.retain()
	return c
}
