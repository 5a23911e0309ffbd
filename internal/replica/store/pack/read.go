package pack

import (
	"cmp"
	"iter"
	"math"
	"sort"

	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/wire/record"
)

// The reads in this file apply no rule: they also return deleted and erased records that a pack still has. Their
// results are immutable. Their errors are ErrMissing and *commitlog.CorruptError.

// cachedChunk reads a chunk through the cache. A large record bypasses it, since it would push all other chunks out.
func (s *Store) cachedChunk(run *manifest.Run, k *Chunk) ([]Batch, error) {
	if k.IsLarge() {
		return s.readChunk(new(buffers), run, k)
	}
	return s.chunks.get(run.Packs[k.Pack], k.Frame, func() ([]Batch, error) { return s.readChunk(new(buffers), run, k) })
}

// findRun returns the run with a chunk that spans a topic's offset. If there is none, it returns nil, and after is the
// first run with a later chunk of the topic.
//
// Its binary search steps over runs that lack the topic. It also steps over runs whose index is unreadable, so that one
// bad index hides no other run's records, and returns the first such error as skipped.
func (s *Store) findRun(runs manifest.Runs, topic uint64, offset record.Offset) (_, after *manifest.Run, skipped error) {
	for len(runs) > 0 {
		middle := len(runs) / 2
		rest := runs[:middle]
		for i := middle; i < len(runs); i++ {
			k, err := s.seek(&runs[i], bound{topic: topic, offset: offset})
			if k == nil && err == nil {
				k, err = s.seek(&runs[i], bound{topic: topic})
			}
			skipped = cmp.Or(skipped, err)
			if k == nil {
				continue
			}
			if k.Next <= offset {
				rest = runs[i+1:]
			} else if k.First <= offset {
				return &runs[i], nil, nil
			} else {
				after = &runs[i]
			}
			break
		}
		runs = rest
	}
	return nil, after, skipped
}

// Read returns consecutive batches of a topic, beginning with the one that contains offset: at least that one, and more
// while they fit in maxBytes. It returns none if the runs lack the offset.
func (s *Store) Read(runs manifest.Runs, topic uint64, offset record.Offset, maxBytes int) ([]record.Batch, error) {
	return s.ReadInto(runs, topic, offset, maxBytes, nil)
}

// ReadInto is Read, but may put records into memory from buffer, unless that is nil.
func (s *Store) ReadInto(runs manifest.Runs, topic uint64, offset record.Offset, maxBytes int, buffer func(int) []byte) ([]record.Batch, error) {
	run, _, err := s.findRun(runs, topic, offset)
	if run == nil {
		return nil, err
	}
	return s.readRun(run, topic, offset, maxBytes, buffer, false)
}

// ReadSparse is ReadInto for a compacted topic. It returns holes for missing offsets, and nothing if the runs have no later record.
func (s *Store) ReadSparse(runs manifest.Runs, topic uint64, offset record.Offset, maxBytes int, buffer func(int) []byte) ([]record.Batch, error) {
	run, after, err := s.findRun(runs, topic, offset)
	run = cmp.Or(run, after)
	// An unreadable run may have the offset. A hole would make the reader skip its records.
	if run == nil || err != nil {
		return nil, err
	}
	return s.readRun(run, topic, offset, maxBytes, buffer, true)
}

// holeBytes is how much a hole counts towards the size of a read. That is about two headers: the hole's own, and that
// of the extra batch that follows it.
const holeBytes = 80

// Hole returns a batch without records for the offsets [from, to). position and timestamp are those of the record at
// to. The hole's own position is made up, by counting back from there.
func Hole(from, to record.Offset, position record.Position, timestamp int64) record.Batch {
	return record.Batch{First: from, Position: position - record.Position(to-from), Count: uint32(min(to-from, math.MaxUint32)), Timestamp: timestamp}
}

func (s *Store) readRun(run *manifest.Run, topic uint64, offset record.Offset, maxBytes int, buffer func(int) []byte, isSparse bool) (out []record.Batch, _ error) {
	chunks := s.newChunkReader(run, maxBytes, buffer)
	defer chunks.close()
	for k, err := range s.walk(run, bound{topic: topic, offset: offset}, nil) {
		var batches []Batch
		fits := err == nil && (out == nil || k.Raw <= int64(maxBytes))
		if fits && k.Topic == topic {
			batches, err = chunks.read(k, maxBytes)
		}
		// The batches before an unreadable chunk are still returned. The next read then gets the error.
		if out == nil && err != nil {
			return nil, err
		}
		for i := sort.Search(len(batches), func(i int) bool { return batches[i].Next() > offset }); i < len(batches); i++ {
			b := &batches[i].Batch
			fitsHole := out == nil || maxBytes >= holeBytes
			if isSparse && b.First > offset && fitsHole {
				hole := Hole(offset, b.First, b.Position, b.Timestamp)
				out = append(out, hole)
				offset = hole.Next()
				maxBytes -= holeBytes
			}
			maxBytes -= len(b.Records)
			// The result must have no gap. Its first batch may exceed the limit, or a reader would never get past a large
			// one.
			if !b.Has(offset) || maxBytes < 0 && out != nil {
				return out, nil
			}
			out = append(out, *b)
			offset = b.Next()
		}
		if batches == nil {
			break
		}
	}
	return out, nil
}

// Find returns a topic's first batch that ends after a position and was appended at or after a time, or nil. It does not
// read a large record, so the batch of one has only its offset, its position, its time and BytesBefore.
func (s *Store) Find(runs manifest.Runs, topic uint64, position record.Position, since int64) (*Batch, error) {
	isOld := func(k *Chunk) bool { return k.Newest < since }
	for i := range runs {
		for k, err := range s.Chunks(&runs[i], topic, position, isOld) {
			var batches []Batch
			switch {
			case err != nil || isOld(k):
			case k.IsLarge():
				return k.outline(), nil
			default:
				batches, err = s.cachedChunk(&runs[i], k)
			}
			if err != nil {
				return nil, err
			}
			for j := range batches {
				if b := &batches[j]; b.PositionAfter() > position && b.Timestamp >= since {
					return b, nil
				}
			}
		}
	}
	return nil, nil
}

// Chunks yields a topic's chunks that end after a position, and ends with the first error. It reads only the index. It offers
// the totals of some neighbouring chunks to canJoin, unless that is nil, and yields an accepted total in their place.
func (s *Store) Chunks(run *manifest.Run, topic uint64, position record.Position, canJoin func(*Chunk) bool) iter.Seq2[*Chunk, error] {
	return func(yield func(*Chunk, error) bool) {
		for k, err := range s.walk(run, bound{topic: topic, position: position}, canJoin) {
			if err == nil && k.Topic != topic {
				return
			}
			if !yield(k, err) {
				return
			}
		}
	}
}

// FirstChunk returns a topic's first chunk that ends after a position. It returns nil if there is none, or an index is unreadable.
func (s *Store) FirstChunk(runs manifest.Runs, topic uint64, position record.Position) *Chunk {
	for i := range runs {
		if k, err := s.seek(&runs[i], bound{topic: topic, position: position}); k != nil || err != nil {
			return k
		}
	}
	return nil
}
