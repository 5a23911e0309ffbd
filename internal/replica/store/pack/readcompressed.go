package pack

import (
	"slices"

	"github.com/logd-io/logd/internal/base/compressed"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/wire/record"
)

// CompressedRead describes a read of whole chunks whose records stay compressed.
type CompressedRead struct {
	Topic  uint64
	Offset record.Offset
	// MaxStored limits the chunks as they are stored, and MaxBytes their decompressed records. The first chunk passes at
	// any size.
	MaxStored, MaxBytes int
	// Buffer provides the memory for the frames. It is called at most once, and may be nil.
	Buffer func(int) []byte
	// MayPass says whether the reader may get all records of a chunk as they are stored. A pack still has deleted and
	// erased records, and nothing else keeps those back.
	MayPass func(*Chunk) bool
}

// CompressedChunk is the records of a chunk, which have consecutive offsets.
type CompressedChunk struct {
	Span
	Frame   []byte         // a frame of package compressed with exactly the records
	Size    int            // of the records
	Batches []record.Batch // they lack their Records, although none is a hole
}

// ReadCompressed returns consecutive chunks of a topic, beginning with the one that contains the offset. It stops before
// a chunk that is not split, lacks some offsets, exceeds a limit or may not pass. It fails as ReadInto does if the first
// chunk is unreadable.
//
// If it returns neither chunks nor an error, it has not called q.Buffer. The caller then uses a decoded read, which also
// reports a missing offset or an unreadable index.
func (s *Store) ReadCompressed(runs manifest.Runs, q CompressedRead) ([]CompressedChunk, error) {
	run, _, _ := s.findRun(runs, q.Topic, q.Offset)
	if run == nil {
		return nil, nil
	}
	chosen, stored := s.chooseCompressed(run, &q)
	if len(chosen) == 0 {
		return nil, nil
	}
	var memory []byte
	if q.Buffer != nil {
		memory = q.Buffer(int(stored))
	} else {
		memory = make([]byte, stored)
	}
	r := s.newChunkReader(run, 0, nil)
	defer r.close()
	out := make([]CompressedChunk, 0, len(chosen))
	for _, k := range chosen {
		chunk, err := r.readCompressed(k, memory[:0:k.Stored])
		if err != nil && len(out) == 0 {
			return nil, err
		}
		// The chunks before an unreadable one are still returned. The next read then gets the error.
		if err != nil {
			break
		}
		out = append(out, chunk)
		memory = memory[k.Stored:]
	}
	return out, nil
}

// chooseCompressed returns the chunks of a read and their stored size. It reads only the index.
func (s *Store) chooseCompressed(run *manifest.Run, q *CompressedRead) (chosen []*Chunk, stored int64) {
	var bytes int64
	next := q.Offset
	for k, err := range s.walk(run, bound{topic: q.Topic, offset: q.Offset}, nil) {
		if err != nil || k.Topic != q.Topic || !k.hasValidSplit() {
			break
		}
		isDense := k.First <= next && k.Count == uint64(k.Next-k.First)
		fits := stored+k.Stored <= int64(q.MaxStored) && bytes+k.recordBytes() <= int64(q.MaxBytes)
		if !isDense || len(chosen) > 0 && !fits || !q.MayPass(k) {
			break
		}
		chosen = append(chosen, k)
		stored += k.Stored
		bytes += k.recordBytes()
		next = k.Next
	}
	return chosen, stored
}

// readCompressed reads a split chunk into memory, and decodes only its headers.
func (r *chunkReader) readCompressed(k *Chunk, memory []byte) (chunk CompressedChunk, _ error) {
	err := r.s.readStoredChunk(&memory, r.run, k, func(stored []byte) error {
		headers, records, err := k.splitFrames(stored)
		if err != nil {
			return err
		}
		r.headers = slices.Grow(r.headers[:0], int(k.Headers)+compressed.Slack)[:k.Headers]
		if err := compressed.Decode(r.headers, headers); err != nil {
			return err
		}
		batches, err := k.outlines(r.headers)
		chunk = CompressedChunk{Span: k.Span, Frame: records, Size: int(k.recordBytes()), Batches: batches}
		return err
	})
	return chunk, err
}

// outlines returns the batches of a split chunk without their records. raw is the contents of its first frame.
func (k *Chunk) outlines(raw []byte) (batches []record.Batch, _ error) {
	h, rest := readHeaders(raw)
	left := uint64(k.recordBytes())
	for h.hasNext() {
		b, size, err := h.next()
		if err != nil || size == 0 || size > left {
			return nil, errMalformed
		}
		left -= size
		batches = append(batches, b.Batch)
	}
	// A chunk of another pack has a valid guard too. Only the index shows that it has the wrong records.
	if len(rest.rest) > 0 || left > 0 || h.span != k.Span {
		return nil, errMalformed
	}
	return batches, nil
}
