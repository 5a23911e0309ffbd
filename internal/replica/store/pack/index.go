package pack

import (
	"encoding/binary"
	"iter"
	"slices"
	"sort"

	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/state/row"
	"github.com/logd-io/logd/internal/wire/record"
)

// The index of a run. Blocks and the footer are zstd frames, each with a message of package row.
//
//	index   block... | footer | size of the footer u32 | its decompressed size u32
//	block   up to 64 chunks, sorted by topic and offset
//	footer  a summary of each block; the times
const (
	blockChunks  = 64
	trailerBytes = 8
	// maxFrameBytes limits the memory that a corrupt size can make a reader allocate.
	maxFrameBytes = 64 << 20
)

// Frame locates compressed bytes in a file.
type Frame struct{ At, Stored, Raw int64 }

func (f *Frame) fields(c *row.Codec) {
	row.Int(c, 1, &f.At)
	row.Int(c, 2, &f.Stored)
	row.Int(c, 3, &f.Raw)
}

// Chunk is a row of an index.
type Chunk struct {
	Frame
	Span
	Pack    uint32 // its index in Run.Packs
	Headers int64  // the part of Raw that is no record
	// MaxTimestamp is the highest of the records' own timestamps, and at least 1. A record without a timestamp counts
	// as Newest. It is 0, for unknown, in a chunk from format 3. It is not in the Span because each read recomputes the
	// Span to verify the chunk, and would then have to parse every record.
	MaxTimestamp int64
	// Prefix is the part of Stored that precedes the frame with the records of a split chunk. It is 0 in any other chunk.
	Prefix int64
}

func (k *Chunk) fields(c *row.Codec) {
	k.Frame.fields(c)
	row.Int(c, 4, &k.Pack)
	row.Int(c, 5, &k.Topic)
	row.Int(c, 6, &k.First)
	row.Int(c, 7, &k.Next)
	row.Int(c, 8, &k.Position)
	row.Int(c, 9, &k.End)
	row.Int(c, 10, &k.Count)
	row.Int(c, 11, &k.Newest)
	row.Int(c, 12, &k.BytesBefore)
	row.Int(c, 13, &k.Headers)
	row.Int(c, 14, &k.MaxTimestamp)
	row.Int(c, 15, &k.Prefix)
}

func blockFields(chunks *[]Chunk, c *row.Codec) { row.List(c, 1, chunks, blockChunks, (*Chunk).fields) }

// block is the summary of a block.
type block struct {
	Frame
	total   Chunk // all its chunks as one; only the last, if isMixed
	isMixed bool  // its chunks differ in topic or pack
}

func summarize(at Frame, chunks []Chunk) block {
	b := block{Frame: at, total: chunks[0]}
	for _, k := range chunks[1:] {
		if k.Topic != b.total.Topic || k.Pack != b.total.Pack {
			return block{at, chunks[len(chunks)-1], true}
		}
		b.total.extend(k.Span)
		b.total.Stored += k.Stored
		b.total.Raw += k.Raw
		b.total.Headers += k.Headers
		b.total.Prefix += k.Prefix
		b.total.MaxTimestamp = joinTimestamps(b.total.MaxTimestamp, k.MaxTimestamp)
	}
	return b
}

type footer struct {
	blocks []block
	times  times
}

func (f *footer) fields(c *row.Codec) {
	row.List(c, 1, &f.blocks, 1<<18, func(b *block, c *row.Codec) {
		b.fields(c)
		row.Message(c, 4, &b.total, (*Chunk).fields)
		c.Bool(5, &b.isMixed)
	})
	row.List(c, 2, &f.times, 1<<21, func(t *timeStep, c *row.Codec) {
		row.Int(c, 1, &t.end)
		row.Int(c, 2, &t.newest)
	})
}

// footer returns the footer of a run. It stays in memory for as long as the file exists.
func (s *Store) footer(run *manifest.Run) (*footer, error) {
	f, err := s.find(run.Index)
	if err != nil {
		return nil, err
	}
	if known := f.footer.Load(); known != nil {
		return known, nil
	}
	trailer, err := s.readStored(nil, run.Index, Frame{At: run.Index.Size - trailerBytes, Stored: trailerBytes})
	if err != nil {
		return nil, err
	}
	at := Frame{Stored: int64(binary.LittleEndian.Uint32(trailer)), Raw: int64(binary.LittleEndian.Uint32(trailer[4:]))}
	at.At = run.Index.Size - trailerBytes - at.Stored
	loaded := new(footer)
	err = s.readFrame(new(buffers), run.Index, at, func(raw []byte) error {
		err := row.Read(raw, loaded, (*footer).fields)
		// A trailer of zeros names an empty frame, which has no checksum.
		if len(loaded.blocks) == 0 || slices.ContainsFunc(loaded.blocks, func(b block) bool { return !b.total.fits(run) }) {
			return errMalformed
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	f.footer.Store(loaded)
	return loaded, nil
}

func (k *Chunk) fits(run *manifest.Run) bool {
	isWithin := run.From <= k.Position && k.Position < k.End && k.End <= run.To
	return isWithin && k.Count > 0 && uint64(k.Pack) < uint64(len(run.Packs))
}

// block returns the chunks of a block. They are immutable.
func (s *Store) block(run *manifest.Run, b *block) ([]Chunk, error) {
	return s.blocks.get(run.Index, b.Frame, func() (chunks []Chunk, _ error) {
		err := s.readFrame(new(buffers), run.Index, b.Frame, func(raw []byte) error {
			chunks = make([]Chunk, 0, blockChunks)
			if err := row.Read(raw, &chunks, blockFields); err != nil || len(chunks) == 0 {
				return errMalformed
			}
			// Searches and measurements use the summary instead of the block, so the two must agree.
			if summarize(b.Frame, chunks) != *b || slices.ContainsFunc(chunks, func(k Chunk) bool { return !k.fits(run) }) {
				return errMalformed
			}
			return nil
		})
		return chunks, err
	})
}

// bound is where a walk of an index begins: before the first chunk of the topic that ends after both the offset and the position.
type bound struct {
	topic    uint64
	offset   record.Offset
	position record.Position
}

func (b bound) isBefore(s *Span) bool {
	if b.topic != s.Topic {
		return b.topic < s.Topic
	}
	return b.offset < s.Next && b.position < s.End
}

// walk yields the chunks of a run from a bound on, and ends with the first error. Callers must not change them.
//
// If all chunks of a block have the same topic and pack, the footer describes them as one large chunk. If canJoin
// accepts that total, walk yields it in their place, and need not read the block. canJoin may be nil.
func (s *Store) walk(run *manifest.Run, from bound, canJoin func(*Chunk) bool) iter.Seq2[*Chunk, error] {
	return func(yield func(*Chunk, error) bool) {
		f, err := s.footer(run)
		if err != nil {
			yield(nil, err)
			return
		}
		first := sort.Search(len(f.blocks), func(i int) bool { return from.isBefore(&f.blocks[i].total.Span) })
		for i := first; i < len(f.blocks); i++ {
			b := &f.blocks[i]
			if canJoin != nil && !b.isMixed && canJoin(&b.total) {
				if !yield(&b.total, nil) {
					return
				}
				continue
			}
			chunks, err := s.block(run, b)
			if err != nil {
				yield(nil, err)
				return
			}
			for j := range chunks {
				if from.isBefore(&chunks[j].Span) && !yield(&chunks[j], nil) {
					return
				}
			}
		}
	}
}

// seek returns the chunk at a bound, or nil if the topic has none from there on.
func (s *Store) seek(run *manifest.Run, at bound) (*Chunk, error) {
	for k, err := range s.walk(run, at, nil) {
		if err != nil || k.Topic == at.topic {
			return k, err
		}
		break
	}
	return nil, nil
}
