package rpcserver

import (
	"cmp"

	"google.golang.org/grpc/mem"

	"github.com/logd-io/logd/internal/base/rpc/buffers"
)

// queue is a sequence of bytes in pooled memory. It holds memory only while it is not empty.
type queue struct {
	buf   *[]byte // nil: empty
	start int     // the bytes before it have been consumed
	peak  int     // the greatest length since the queue was last empty; then a guess of the next

	maxGuess int // replaces maxGuessBytes, unless it is 0
}

// bytes returns the content, which is valid until the queue changes.
func (q *queue) bytes() []byte {
	if q.buf == nil {
		return nil
	}
	return (*q.buf)[q.start:]
}

func (q *queue) len() int { return len(q.bytes()) }

// capacity returns the memory that the queue holds.
func (q *queue) capacity() int {
	if q.buf == nil {
		return 0
	}
	return cap(*q.buf)
}

// shrink moves the content into a buffer that just fits, and forgets how large the queue was.
func (q *queue) shrink() {
	old := q.take()
	q.peak = 0
	if old.len() > 0 {
		copy(q.extend(old.len()), old.bytes())
	}
	old.release()
}

// extend adds n bytes at the end, and returns them for the caller to fill.
func (q *queue) extend(n int) []byte {
	old := q.bytes()
	size := len(old) + n
	switch {
	case q.buf == nil:
		q.buf = buffers.Pool.Get(max(size, min(q.peak, cmp.Or(q.maxGuess, maxGuessBytes)), buffers.MinPooled))
		q.peak = 0
	case q.start+size <= cap(*q.buf):
	case size <= cap(*q.buf)/2:
		copy(*q.buf, old)
		q.start = 0
	default:
		larger := buffers.Pool.Get(max(size, min(size+size/2, 2*cap(*q.buf))))
		copy(*larger, old)
		buffers.Pool.Put(q.buf)
		q.buf, q.start = larger, 0
	}
	*q.buf = (*q.buf)[:q.start+size]
	q.peak = max(q.peak, size)
	return q.bytes()[len(old):]
}

// expect makes space for n more bytes, so that extend need not move the content again and again.
func (q *queue) expect(n int) {
	if q.start+q.len()+n <= q.capacity() {
		return
	}
	old := q.take()
	q.buf = buffers.Pool.Get(old.len() + n)
	*q.buf = append((*q.buf)[:0], old.bytes()...)
	old.release()
}

// handOver removes the bytes before end, and returns those from begin on in the queue's own buffer. It copies only the rest.
func (q *queue) handOver(begin, end int) mem.Buffer {
	old := q.take()
	if rest := old.bytes()[end:]; len(rest) > 0 {
		copy(q.extend(len(rest)), rest)
	}
	whole := mem.NewBuffer(old.buf, &buffers.Pool)
	defer whole.Free()
	return whole.Slice(old.start+begin, old.start+end)
}

// maxGuessBytes limits the memory that an empty queue takes in advance.
const maxGuessBytes = 128 << 10

// consume removes the first n bytes.
func (q *queue) consume(n int) {
	q.start += n
	if q.len() == 0 {
		q.release()
	}
}

// take returns the content as a queue of its own, and leaves q empty.
func (q *queue) take() queue {
	all := *q
	q.buf, q.start = nil, 0
	return all
}

// release makes the queue empty.
func (q *queue) release() {
	if q.buf != nil {
		buffers.Pool.Put(q.buf)
	}
	q.buf, q.start = nil, 0
}
