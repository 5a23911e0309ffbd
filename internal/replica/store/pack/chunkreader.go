package pack

import (
	"sync"

	"github.com/logd-io/logd/internal/base/compressed"
	"github.com/logd-io/logd/internal/replica/state/manifest"
)

// bulkBytes is the size limit from which a read counts as a bulk read. Such a read takes whole chunks, so its reader is
// unlikely to need them again.
const bulkBytes = 2 * chunkBytes

// chunkReader gets the chunks of one read. A bulk read, or a read of a single batch, rarely needs a chunk again. For
// those, it decompresses into the caller's memory and bypasses the cache. Caching the chunk would allocate, and push
// out chunks that other readers do need again.
type chunkReader struct {
	s       *Store
	run     *manifest.Run
	buffer  func(int) []byte // nil: all chunks go to the cache
	memory  []byte           // the unused part of what buffer has returned
	buf     buffers
	headers []byte // of a chunk whose records stay compressed
}

var chunkReaders = sync.Pool{New: func() any { return new(chunkReader) }}

func (s *Store) newChunkReader(run *manifest.Run, maxBytes int, buffer func(int) []byte) *chunkReader {
	r := chunkReaders.Get().(*chunkReader)
	r.s = s
	r.run = run
	if maxBytes == 0 || maxBytes >= bulkBytes {
		r.buffer = buffer
	}
	return r
}

func (r *chunkReader) close() {
	clear(r.buf.batches) // they refer to the caller's memory
	*r = chunkReader{buf: buffers{stored: r.buf.stored, batches: r.buf.batches[:0]}, headers: r.headers}
	chunkReaders.Put(r)
}

// read returns the batches of a chunk, for a read that may take maxBytes more. The list is valid until the next call.
func (r *chunkReader) read(k *Chunk, maxBytes int) ([]Batch, error) {
	// A large record gets new memory, since r.buf and the caller's buffer return to pools.
	if r.buffer == nil || k.IsLarge() || !k.fitsIn(maxFrameBytes) {
		return r.s.cachedChunk(r.run, k)
	}
	// From its second read on, a chunk is shared, so that a crowd of readers does not decompress it once each.
	isPopular := r.s.chunks.noteRead(r.run.Packs[k.Pack], k.Frame)
	if isPopular {
		return r.s.cachedChunk(r.run, k)
	}
	size := int(k.Raw) + compressed.Slack
	if r.memory == nil {
		r.memory = r.buffer(size + r.bytesAfter(k, maxBytes))
	}
	if len(r.memory) < size { // the read began within a chunk, so it gets further
		return r.s.cachedChunk(r.run, k)
	}
	r.buf.raw = r.memory[:0:size]
	r.memory = r.memory[k.Raw:]
	clear(r.buf.batches)
	return r.s.readChunk(&r.buf, r.run, k)
}

// bytesAfter returns the size of the further chunks that a read of maxBytes takes, if it begins with first.
func (r *chunkReader) bytesAfter(first *Chunk, maxBytes int) (bytes int) {
	left := int64(maxBytes) - first.recordBytes()
	if left <= 0 {
		return 0
	}
	for k, err := range r.s.walk(r.run, bound{topic: first.Topic, offset: first.Next}, nil) {
		if err != nil || k.Topic != first.Topic || k.IsLarge() || !k.fitsIn(left) {
			break
		}
		bytes += int(k.Raw)
		left -= k.recordBytes()
	}
	return bytes
}

// fitsIn reports whether a frame takes at most that many bytes, decompressed. A corrupt size fits nowhere.
func (f *Frame) fitsIn(bytes int64) bool { return 0 <= f.Raw && f.Raw <= bytes }
