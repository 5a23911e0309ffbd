package pack

import (
	"bytes"
	"iter"
	"maps"
	"slices"

	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/manifest"
)

// FlushBytes is the most memory in which a flush sorts its records.
const FlushBytes = 24 << 20

// pendingTopic is what a flush has collected of one topic.
type pendingTopic struct {
	draft
	chunks []Chunk
	frames [][]byte
	stored int64
	limit  int
}

func (p *pendingTopic) memory() int64 {
	return 2*rowBytes*int64(1+len(p.chunks)) + int64(cap(p.headers)+cap(p.records)) + p.stored
}

// Flush packs the retained ones of the log's batches at the positions [from, to). A batch need only be valid until the next.
// It ends early, before a new entry, once its output may reach maxBytes.
func (s *Store) Flush(t *Task, batches iter.Seq2[*Batch, error], from, to record.Position, maxBytes int64) (manifest.Swap, error) {
	swap := manifest.Swap{From: from, To: to}
	w, err := s.newWriter(t)
	if err != nil {
		return swap, err
	}
	defer w.discard()
	topics := make(map[uint64]*pendingTopic)
	retained := filter{rules: t.Rules}
	var memory int64
	var falls int
	collect := func(b *Batch) {
		p := topics[b.Topic]
		if p == nil {
			p = &pendingTopic{limit: chunkLimit(t.Rules(b.Topic))}
			topics[b.Topic] = p
		} else {
			memory -= p.memory()
		}
		p.add(b)
		if p.size() >= p.limit {
			k, frame := w.seal(&p.draft)
			// The writer reuses the frame's memory for the next chunk.
			p.chunks = append(p.chunks, k)
			p.frames = append(p.frames, bytes.Clone(frame))
			p.stored += k.Stored
		}
		memory += p.memory()
		w.footer.times.add(b, &falls)
	}
	var index uint64
	for b, err := range batches {
		if err != nil {
			return swap, err
		}
		// A flush ends only between entries, since the log can start only there.
		if b.Index != index {
			index = b.Index
			if memory > 0 && memory >= min(maxBytes, FlushBytes) {
				swap.To = b.Position
				break
			}
			if err := t.Pace(); err != nil {
				return swap, err
			}
		}
		retained.each(b, collect)
	}
	for _, id := range slices.Sorted(maps.Keys(topics)) {
		p := topics[id]
		for i, k := range p.chunks {
			w.add(k, p.frames[i], p.stored)
		}
		if p.Count > 0 && w.err == nil {
			k, frame := w.seal(&p.draft)
			w.add(k, frame, p.stored)
		}
		delete(topics, id)
	}
	swap.Output, err = w.finishWithKeys(swap.From, swap.To, nil)
	return swap, err
}
