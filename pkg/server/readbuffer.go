package server

import (
	"google.golang.org/grpc/mem"

	"github.com/logd-io/logd/pkg/internal/buffers"
)

// readBuffer is the pooled memory for the data that one read takes from the disk. New memory must be zeroed, mapped
// page by page and collected, which costs as much as reading into it. The zero value is ready.
type readBuffer struct {
	// buf is empty, and only holds a reference to the memory. Freeing the last reference returns the memory
	// to the pool. buf is nil if nothing came from the disk.
	buf mem.Buffer
}

// get returns n bytes with arbitrary content.
func (r *readBuffer) get(n int) []byte {
	if r.buf != nil {
		return make([]byte, n) // a second allocation within one read, which is rare
	}
	p := buffers.Pool.Get(max(n, buffers.MinPooled)) // so that short reads are pooled, too
	b := (*p)[:n]
	*p = b[:0]
	r.buf = mem.NewBuffer(p, &buffers.Pool)
	return b
}

// free returns the memory to the pool.
func (r *readBuffer) free() {
	if r.buf != nil {
		r.buf.Free()
		r.buf = nil
	}
}
