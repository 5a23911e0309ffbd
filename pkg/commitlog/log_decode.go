package commitlog

import (
	"fmt"
	"slices"
	"sync"

	"github.com/logd-io/logd/internal/base/compressed"
)

// This file turns compressed batches into records. Every read passes through it, unless it asks for the stored form.

// Size returns the size of the batch's records before compression.
func (a *Applied) Size() uint32 {
	if a.Decoded != 0 {
		return a.Decoded
	}
	return a.Len
}

// Decode returns the records of the batch, given its Len stored bytes. If the batch is compressed, they are in memory from
// alloc, and the error may be a *CorruptError.
func (a *Applied) Decode(stored []byte, alloc func(n int) []byte) ([]byte, error) {
	if a.Decoded == 0 {
		return stored, nil
	}
	size := int(a.Decoded) + compressed.Slack
	return a.decodeInto(alloc(size)[:size:size], stored)
}

// decodeInto decodes a frame to the start of memory. It may overwrite compressed.Slack further bytes.
func (a *Applied) decodeInto(memory, frame []byte) ([]byte, error) {
	if err := compressed.Decode(memory[:a.Decoded], frame); err != nil {
		return nil, &CorruptError{Path: "the log", Index: a.Index, Reason: fmt.Sprintf("position %d: %v", a.FirstOffset, err)}
	}
	return memory[:a.Decoded:a.Decoded], nil
}

// storedReader reads the first of some batches, and maybe the following ones, as they are stored.
type storedReader func(alloc func(int) []byte) ([]RecordBatch, error)

// storedPool has the memory for frames on their way from the disk to the decoder.
var storedPool = sync.Pool{New: func() any { return new([]byte) }}

// readDecoded returns what read returns of the found batches, with all frames decoded. maxBytes is the limit by which they
// were found. The caller's memory takes only the records, so a read needs no more of it than in a plain log.
func (l *Log) readDecoded(found []batch, maxBytes int, alloc func(int) []byte, read storedReader) ([]RecordBatch, error) {
	if !slices.ContainsFunc(found, func(b batch) bool { return b.Decoded != 0 }) {
		return read(alloc)
	}
	first := &found[0]
	// A reader that wants less than one batch will probably come back for the next record in it.
	isPartial := int(first.Size()) > maxBytes
	if isPartial {
		if b, ok := l.decoded.get(first.Applied); ok {
			return []RecordBatch{b}, nil
		}
		alloc = allocOnHeap
	}
	stored := storedPool.Get().(*[]byte)
	defer storedPool.Put(stored)
	*stored = (*stored)[:0]
	out, err := read(func(n int) []byte {
		*stored = slices.Grow(*stored, n)[:len(*stored)+n]
		return (*stored)[len(*stored)-n:]
	})
	if err != nil {
		return nil, err
	}
	out, err = decodeAll(out, found, alloc)
	if err == nil && isPartial {
		l.decoded.add(first.Applied, out[0])
	}
	return out, err
}

// decodeAll moves the records of out, which are the first of the found batches, to memory from alloc.
func decodeAll(out []RecordBatch, found []batch, alloc func(int) []byte) ([]RecordBatch, error) {
	size := compressed.Slack
	for i := range out {
		size += int(found[i].Size())
	}
	memory := alloc(size)[:size:size]
	for i := range out {
		b := &out[i]
		if b.Frame == nil {
			b.Records = slices.Clip(memory[:copy(memory, b.Records)])
		} else {
			var err error
			b.Records, err = found[i].decodeInto(memory, b.Frame)
			if err != nil && i > 0 {
				return out[:i], nil // the next read returns the error
			} else if err != nil {
				return nil, err
			}
			b.Frame = nil
			b.Decoded = 0
		}
		memory = memory[len(b.Records):]
	}
	return out, nil
}

// withinStored returns the first batch, and the following ones while their stored bytes fit in the limit.
func withinStored(found []batch, limit int) []batch {
	for i := range found {
		limit -= int(found[i].Len)
		if limit < 0 && i > 0 {
			return found[:i]
		}
	}
	return found
}

// The limits of decodedCache.
const (
	maxCachedBatches = 64
	maxCachedBytes   = 8 * MaxDecodedBytes
)

// decodedCache has the batches that were decoded last for reads of single records. Such a read would otherwise decode up
// to 1 MiB for each record. A published batch never changes, so nothing here gets outdated.
type decodedCache struct {
	mu      sync.Mutex
	batches []decodedBatch // the oldest first
	bytes   int
}

type decodedBatch struct {
	key   Applied
	batch RecordBatch
}

func (c *decodedCache) get(key Applied) (_ RecordBatch, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := len(c.batches) - 1; i >= 0; i-- {
		if c.batches[i].key == key {
			return c.batches[i].batch, true
		}
	}
	return RecordBatch{}, false
}

func (c *decodedCache) add(key Applied, b RecordBatch) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.batches = append(c.batches, decodedBatch{key, b})
	c.bytes += len(b.Records)
	for len(c.batches) > maxCachedBatches || c.bytes > maxCachedBytes {
		c.bytes -= len(c.batches[0].batch.Records)
		c.batches = slices.Delete(c.batches, 0, 1)
	}
}
