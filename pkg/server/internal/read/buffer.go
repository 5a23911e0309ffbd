package read

import (
	"context"
	"fmt"
	"slices"

	"google.golang.org/grpc/mem"

	"github.com/logd-io/logd/internal/limits/membudget"
	"github.com/logd-io/logd/internal/rpc/buffers"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/catalog"
	"github.com/logd-io/logd/pkg/server/internal/call"
)

// Buffer is the pooled memory for the data that one read takes from the disk. New memory must be zeroed, mapped
// page by page and collected, which costs as much as reading into it. The zero value is ready.
type Buffer struct {
	// buf is empty, and only holds a reference to the memory. Freeing the last reference returns the memory
	// to the pool. buf is nil if nothing came from the disk.
	buf    mem.Buffer
	size   int // of the memory behind buf
	memory membudget.Reservation
}

// readCost returns the memory of a read with that limit: its records and their encoded copy. A read takes at least one
// batch, which can have 1 MiB.
func readCost(limit int) int { return 2 * max(limit, 1<<20) }

// Reserve waits until a stream may read with that limit. Free ends the reservation.
func (r *Buffer) Reserve(ctx context.Context, limit int) error {
	r.memory = membudget.From(ctx).Reserve(membudget.Streams)
	return r.memory.Wait(ctx, readCost(limit))
}

// reserveBriefly is Reserve for a unary call.
func (r *Buffer) reserveBriefly(ctx context.Context, limit int) error {
	r.memory = membudget.From(ctx).Reserve(membudget.Responses)
	return r.memory.WaitBriefly(ctx, readCost(limit))
}

// Get returns n bytes with arbitrary content.
func (r *Buffer) Get(n int) []byte {
	if r.buf != nil {
		return make([]byte, n) // a second allocation within one read, which is rare
	}
	p := buffers.Pool.Get(max(n, buffers.MinPooled)) // so that short reads are pooled, too
	b := (*p)[:n]
	*p = b[:0]
	r.buf = mem.NewBuffer(p, &buffers.Pool)
	r.size = cap(b)
	return b
}

// frameOf returns a message of pieces that may point into r, and that have about size bytes. The transport counts a
// queued message by its length, so a short one must not keep a large buffer.
func (r *Buffer) frameOf(pieces [][]byte, size int) *call.Frame {
	if size < r.size/4 {
		return call.Response(slices.Concat(pieces...))
	}
	f := &call.Frame{Out: pieces, OutBuffer: r.buf}
	// The frame owns the memory now. If Free returned it to the pool, another read could overwrite the queued message.
	r.buf = nil
	return f
}

// Free returns the memory to the pool.
func (r *Buffer) Free() {
	r.memory.Release()
	if r.buf != nil {
		r.buf.Free()
		r.buf = nil
	}
}

// recordBytes returns the bytes of the batches' records.
func recordBytes(batches []record.Batch) (n int) {
	for _, b := range batches {
		n += len(b.Records)
	}
	return n
}

// Read returns batches of t, starting exactly at the given offset. Their total size stays within the limit, unless the
// first batch alone is larger. Their records may point into the memory of r.
func (r *Buffer) Read(from *catalog.Catalog, t catalog.Topic, off record.Offset, limit int) ([]record.Batch, error) {
	got, err := from.Read(t, off, limit, r.Get)
	if err != nil {
		return nil, err
	}
	batches := got[:0]
	bytes := 0
	for _, g := range got {
		b, err := trimBefore(g, off)
		if err != nil {
			return nil, err
		}
		bytes += len(b.Records)
		// The first batch passes at any size, or a reader could never get past a large one.
		if len(batches) > 0 && bytes > limit {
			break
		}
		if len(batches) > 0 && b.First != batches[len(batches)-1].Next() {
			// Readers continue after the last batch, so they would skip or repeat records unnoticed.
			return nil, fmt.Errorf("read from %d: batch at %d does not follow %d", off, b.First, batches[len(batches)-1].Next())
		}
		batches = append(batches, b)
	}
	if len(batches) == 0 {
		return nil, fmt.Errorf("read from %d: no batch", off)
	}
	return batches, nil
}

// trimBefore returns the batch without the records before the given offset.
func trimBefore(g record.Batch, off record.Offset) (record.Batch, error) {
	b := g
	if b.IsHole() && b.Has(off) {
		b.First = off
		b.Position = g.PositionOf(off)
		b.Count = uint32(g.Next() - off)
	}
	for b.First < off && b.Count > 0 {
		_, rest, err := record.Cut(b.Records)
		if err != nil {
			return b, err
		}
		b.First++
		b.Position++
		b.Count--
		b.Records = rest
	}
	if b.Count == 0 {
		return b, fmt.Errorf("batch at %d ends before %d", g.First, off)
	}
	return b, nil
}
