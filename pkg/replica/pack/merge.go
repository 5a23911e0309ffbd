package pack

import (
	"cmp"
	"maps"
	"math"
	"slices"

	"github.com/logd-io/logd/pkg/replica/manifest"
)

// Merge joins neighbouring runs, or rewrites one. It keeps the packs that reuse accepts as they are, and copies the retained
// records of the others.
func (s *Store) Merge(t *Task, runs manifest.Runs, reuse func(manifest.File) bool) (swap manifest.Swap, _ error) {
	w, err := s.newWriter(t)
	if err != nil {
		return swap, err
	}
	defer w.discard()
	m := merger{writer: w, retained: filter{rules: t.Rules}, reuse: reuse, copied: make(map[uint64]int64)}
	for i := range runs {
		if err := m.measure(&runs[i]); err != nil {
			return swap, err
		}
		swap.Inputs = append(swap.Inputs, runs[i].Index.Number)
	}
	// A Scanner needs a chunk of each topic at a time, so many topics get smaller chunks.
	limit := min(max(4*scanBytes/max(len(m.copied), 1), chunkBytes/16), chunkBytes)
	ahead := make([]uint64, len(runs)) // no run has a topic between the last one and this
	for _, topic := range slices.Sorted(maps.Keys(m.copied)) {
		m.chunkBytes = min(limit, chunkLimit(t.Rules(topic)))
		for i := range runs {
			if ahead[i] <= topic {
				ahead[i] = m.copyTopic(&runs[i], topic)
			}
		}
		// A chunk has one topic, so the draft must not reach the next.
		m.endChunk()
		if w.err != nil {
			return swap, w.err
		}
	}
	w.footer.times = w.footer.times.thinned()
	swap.Output, err = w.finishWithKeys(runs[0].From, runs[len(runs)-1].To, runs)
	return swap, err
}

type merger struct {
	*writer
	retained   filter
	reuse      func(manifest.File) bool
	copied     map[uint64]int64 // for each topic of the output, about how many bytes go into new packs
	chunkBytes int
	draft      draft
	buf        buffers
}

// measure notes the topics and times of an input.
func (m *merger) measure(run *manifest.Run) error {
	f, err := m.s.footer(run)
	if err != nil {
		return err
	}
	m.footer.times = append(m.footer.times, f.times...)
	for k, err := range m.s.walk(run, bound{}, func(*Chunk) bool { return true }) {
		if err != nil {
			return err
		}
		count, _ := k.retained(m.Rules(k.Topic))
		if m.reuse(run.Packs[k.Pack]) {
			// Merge visits only the topics in this map. Without an entry, the new index would lack the reused chunks.
			m.copied[k.Topic] += 0
		} else if count > 0 {
			m.copied[k.Topic] += k.share(count)
		}
	}
	return nil
}

// copyTopic returns the next topic of the run.
func (m *merger) copyTopic(run *manifest.Run, topic uint64) uint64 {
	for k, err := range m.s.walk(run, bound{topic: topic}, nil) {
		m.err = cmp.Or(m.err, err)
		if m.err != nil {
			break
		}
		if k.Topic != topic {
			return k.Topic
		}
		err = m.copyChunk(run, k)
		m.err = cmp.Or(m.err, err)
	}
	return math.MaxUint64
}

func (m *merger) copyChunk(run *manifest.Run, k *Chunk) (err error) {
	count, isWhole := k.retained(m.Rules(k.Topic))
	switch {
	case m.reuse(run.Packs[k.Pack]): // deleted chunks stay in the index, so that a purge finds them
		m.endChunk()
		m.refer(*k, run.Packs[k.Pack])
	case count == 0: // a deleted chunk goes unread, so its corruption or loss stops no task
	case isWhole && k.Raw >= int64(m.chunkBytes/4):
		// The draft has earlier offsets, and the index must list it first.
		m.endChunk()
		m.buf.stored, err = m.s.readStored(m.buf.stored, run.Packs[k.Pack], k.Frame)
		if err == nil { // the frame is copied unchecked, since Verify decodes it
			m.add(*k, m.buf.stored, m.copied[k.Topic])
		}
	default:
		var batches []Batch
		batches, err = m.s.readChunk(&m.buf, run, k)
		for i := range batches {
			m.retained.each(&batches[i], func(b *Batch) {
				m.draft.add(b)
				if m.draft.size() >= m.chunkBytes {
					m.endChunk()
				}
			})
		}
	}
	return err
}

func (m *merger) endChunk() {
	if m.draft.Count > 0 {
		k, frame := m.seal(&m.draft)
		m.add(k, frame, m.copied[k.Topic])
	}
}
