package consume

import (
	"sync/atomic"

	"google.golang.org/grpc/mem"

	"github.com/logd-io/logd/pkg/internal/buffers"
	"github.com/logd-io/logd/pkg/record"
)

// chunkBytes is how much of a fetched batch is encoded for clients at a time.
const chunkBytes = 32 << 10

// The memory that a chunk takes beside its bytes, for the bounds: the chunk with its place in a
// ring, and each message's.
const (
	chunkOverhead   = 200
	messageOverhead = 64
)

// chunk has consecutive records, each encoded as the ConsumeResponse that every client gets.
// It never changes, so any number of streams can send its messages at the same time.
type chunk struct {
	first record.Offset   // of the first record
	shown record.Position // behind the last record
	msgs  []mem.Buffer    // the messages, side by side in memory
	by    string          // the node that the records came from
	size  int64           // in bytes, with the overhead

	// holders are the ring and the tails that are sending the chunk. When the last one releases
	// it, the memory is used again as soon as the transports have written it.
	holders atomic.Int32
}

func (c *chunk) end() record.Offset { return c.first + record.Offset(len(c.msgs)) }

// bytesFrom returns the bytes of the messages from cursor on.
func (c *chunk) bytesFrom(cursor record.Offset) (n int) {
	for _, m := range c.msgs[cursor-c.first:] {
		n += m.Len()
	}
	return n
}

func (c *chunk) hold() { c.holders.Add(1) }

func (c *chunk) release() {
	if c.holders.Add(-1) == 0 {
		for _, m := range c.msgs {
			m.Free()
		}
	}
}

// nextChunk encodes the first of records, whose offsets are [at, end): as many as fit into
// chunkBytes, and at least one. It returns the others as rest. The caller releases the chunk.
func nextChunk(records []byte, at, end record.Offset) (c *chunk, rest []byte, err error) {
	size, n := 0, 0
	for ahead := records; at+record.Offset(n) < end; n++ {
		rec, after, err := record.Cut(ahead)
		if err != nil {
			return nil, nil, record.ErrFetched
		}
		more := record.ConsumeResponseSize(len(rec), at+record.Offset(n))
		if n > 0 && size+more > chunkBytes {
			break
		}
		size += more
		ahead = after
	}
	buf := buffers.Pool.Get(size)
	data := (*buf)[:0]
	ends := make([]int, n)
	for i := range n {
		rec, after, err := record.Cut(records)
		if err != nil {
			return nil, nil, record.ErrFetched
		}
		data = record.AppendConsumeResponse(data, rec, at+record.Offset(i))
		ends[i], records = len(data), after
	}
	whole := mem.NewBuffer(buf, &buffers.Pool)
	c = &chunk{first: at, msgs: make([]mem.Buffer, n), size: int64(chunkOverhead + cap(data) + n*messageOverhead)}
	c.hold()
	from := 0
	for i := range n {
		c.msgs[i] = whole.Slice(from, ends[i])
		from = ends[i]
	}
	whole.Free() // the messages hold it
	return c, records, nil
}
