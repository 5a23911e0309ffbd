package server

import (
	"slices"

	"google.golang.org/grpc/mem"

	"github.com/logd-io/logd/internal/limits/membudget"
	"github.com/logd-io/logd/internal/rpc/buffers"
)

// readBuffer is the pooled memory for the data that one read takes from the disk. New memory must be zeroed, mapped
// page by page and collected, which costs as much as reading into it. The zero value is ready.
type readBuffer struct {
	// buf is empty, and only holds a reference to the memory. Freeing the last reference returns the memory
	// to the pool. buf is nil if nothing came from the disk.
	buf    mem.Buffer
	size   int // of the memory behind buf
	memory membudget.Reservation
}

// get returns n bytes with arbitrary content.
func (r *readBuffer) get(n int) []byte {
	if r.buf != nil {
		return make([]byte, n) // a second allocation within one read, which is rare
	}
	p := buffers.Pool.Get(max(n, buffers.MinPooled)) // so that short reads are pooled, too
	b := (*p)[:n]
	*p = b[:0]
	r.buf, r.size = mem.NewBuffer(p, &buffers.Pool), cap(b)
	return b
}

// frameOf returns a message of pieces that may point into r, and that have about size bytes. The transport counts a
// queued message by its length, so a short one must not keep a large buffer.
func (r *readBuffer) frameOf(pieces [][]byte, size int) *frame {
	if size < r.size/4 {
		return &frame{out: [][]byte{slices.Concat(pieces...)}}
	}
	f := &frame{out: pieces, outBuffer: r.buf}
	r.buf = nil
	return f
}

// free returns the memory to the pool.
func (r *readBuffer) free() {
	r.memory.Release()
	if r.buf != nil {
		r.buf.Free()
		r.buf = nil
	}
}
