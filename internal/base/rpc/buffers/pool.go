// Package buffers provides memory for messages and records that is reused without clearing it.
//
// New memory is zeroed, mapped page by page and collected, which costs as much as filling it. The
// pools of gRPC clear their buffers, and have only one size above 32 KiB, so that a message of
// 256 KiB would cost clearing 1 MiB.
package buffers

import (
	"math/bits"
	"sync"
)

// The sizes of pooled buffers are powers of two between these. Smaller buffers are left to
// the garbage collector, and gRPC takes no larger messages.
const (
	minBits = 12 // 4 KiB
	maxBits = 22 // 4 MiB
)

// MinPooled is the smallest size of a pooled buffer, in bytes. Get uses the pool for requests above half
// of this size.
const MinPooled = 1 << minBits

// Pool is the pool of this process. It is a [google.golang.org/grpc/mem.BufferPool].
var Pool pool

type pool struct {
	sizes [maxBits - minBits + 1]sync.Pool // each pool holds *[]byte of one capacity

	// OnPut lets tests overwrite each buffer that comes back, so that a late use shows. Set it before the first Put.
	OnPut func([]byte)
}

// Get returns a buffer of n bytes with arbitrary content. The caller fills it before the first
// read, and may give it back to Put.
func (p *pool) Get(n int) *[]byte {
	if n <= MinPooled/2 || n > 1<<maxBits {
		b := make([]byte, n)
		return &b
	}
	i := max(0, bits.Len(uint(n-1))-minBits)
	if b, ok := p.sizes[i].Get().(*[]byte); ok {
		*b = (*b)[:n]
		return b
	}
	b := make([]byte, n, 1<<(minBits+i))
	return &b
}

// Capacity returns the memory that Get takes for a buffer of n bytes.
func Capacity(n int) int {
	if n <= MinPooled/2 || n > 1<<maxBits {
		return n
	}
	return 1 << bits.Len(uint(n-1))
}

// Put takes back a buffer that Get returned. The caller must not use it any more.
func (p *pool) Put(b *[]byte) {
	if p.OnPut != nil {
		p.OnPut(*b)
	}
	size := uint(cap(*b))
	i := bits.Len(size) - 1 - minBits
	// Get and the memory budget rely on each pool having a single capacity.
	if size&(size-1) == 0 && i >= 0 && i < len(p.sizes) {
		p.sizes[i].Put(b)
	}
}
