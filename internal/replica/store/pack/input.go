package pack

import (
	"cmp"
	"slices"

	"github.com/logd-io/logd/internal/base/compressed"
	"github.com/logd-io/logd/internal/replica/state/manifest"
)

// windowBytes is how much of a pack a task reads at once if its chunks are small.
const windowBytes = 32 << 10

// runReader reads a whole run for a task, in the order of its index. One goroutine uses it.
type runReader struct {
	s      *Store
	run    *manifest.Run
	blocks []block // the unread ones
	chunks []Chunk // the rest of the current block

	window []byte // of run.Packs[pack], from the byte offset at
	pack   uint32
	at     int64
}

// peek returns the next immutable chunk, or nil at the end.
func (r *runReader) peek() (_ *Chunk, err error) {
	if len(r.chunks) == 0 && len(r.blocks) > 0 {
		r.chunks, err = r.s.block(r.run, &r.blocks[0])
		r.blocks = r.blocks[1:]
	}
	if err != nil || len(r.chunks) == 0 {
		return nil, err
	}
	return &r.chunks[0], nil
}

// skip passes the chunk that peek has returned.
func (r *runReader) skip() { r.chunks = r.chunks[1:] }

// frame returns the unverified frame of the chunk that peek has returned. It is valid until the next call. A large frame
// goes into buf, so that the readers of a merge do not each keep that much memory.
func (r *runReader) frame(buf *[]byte) (_ []byte, err error) {
	k := &r.chunks[0]
	f := r.run.Packs[k.Pack]
	if !r.hasInWindow(k) {
		r.fillWindow()
	}
	if r.hasInWindow(k) {
		return r.window[k.At-r.at:][:k.Stored], nil
	}
	*buf, err = r.s.readStored(*buf, f, k.Frame)
	if e := InBucket(err); e != nil {
		e.Chunk = k
	}
	if err == nil {
		r.s.readAhead(r.run, k)
	}
	return *buf, err
}

func (r *runReader) hasInWindow(k *Chunk) bool {
	isValid := k.Stored > 0 && 0 <= k.Raw && k.Raw <= maxFrameBytes // readStored reports the others
	return isValid && k.Pack == r.pack && k.At >= r.at && k.Stored <= int64(len(r.window))-(k.At-r.at)
}

// fillWindow reads the next chunks together, if they are neighbours in a local pack.
func (r *runReader) fillWindow() {
	first := &r.chunks[0]
	all := first.Frame
	for i := 1; i < len(r.chunks); i++ {
		k := &r.chunks[i]
		if k.Pack != first.Pack || k.At != all.At+all.Stored || all.Stored+k.Stored > windowBytes {
			break
		}
		all.Stored += k.Stored
	}
	f := r.run.Packs[first.Pack]
	if all == first.Frame || !r.s.Has(f) {
		return
	}
	var err error
	r.window, err = r.s.readStored(r.window, f, all)
	r.pack = first.Pack
	r.at = all.At
	if err != nil { // the fault may lie in a deleted chunk, which must stop no task
		r.window = nil
	}
}

// inputChunk is a chunk that a task has read.
type inputChunk struct {
	*Chunk
	run      *manifest.Run
	rule     manifest.Rule
	frame    []byte
	handling handling // in a merge

	batches   []Batch
	isCorrupt bool
	digest    digest
	identity  uint64 // in a verification: of its span and its frame
}

// decode gives a chunk of g its batches, or marks it as corrupt. It is safe for concurrent use.
func (k *inputChunk) decode(g *group[inputChunk]) {
	begin := len(g.out)
	g.out = slices.Grow(g.out, int(k.Raw)+compressed.Slack)[:begin+int(k.Raw)]
	all, err := k.unpack(g.batches, g.out[begin:], k.frame)
	if err != nil {
		k.isCorrupt = true
		return
	}
	k.batches = all[len(g.batches):]
	g.batches = all
}

// explain returns the error for a chunk that decode has marked as corrupt. It reads the chunk again as a client's read
// would, which also reports the pack, so that it gets repaired.
func (s *Store) explain(k *inputChunk) error {
	_, err := s.readChunk(new(buffers), k.run, k.Chunk)
	return cmp.Or(err, errMalformed)
}
