package pack

import (
	"maps"
	"slices"

	"github.com/logd-io/logd/internal/replica/state/manifest"
)

// Merge joins neighbouring runs, or rewrites one. It keeps the packs that reuse accepts as they are, and copies the retained
// records of the others.
func (s *Store) Merge(t *Task, runs manifest.Runs, reuse func(manifest.File) bool) (swap manifest.Swap, _ error) {
	w := s.newWriter(t)
	defer w.discard()
	t.plan = &mergePlan{reuse: reuse, topics: make(map[uint64]copiedTopic), withTimestamps: t.WithTimestamps}
	m := merger{writer: w}
	m.inputs = newPipeline(t, m.decodeGroup, m.take)
	defer m.inputs.stop()
	m.outputs = newPipeline(t, w.compressGroup, m.store)
	defer m.outputs.stop()
	for i := range runs {
		if err := m.measure(&runs[i]); err != nil {
			return swap, err
		}
		swap.Inputs = append(swap.Inputs, runs[i].Index.Number)
	}
	for _, topic := range slices.Sorted(maps.Keys(t.plan.topics)) {
		rule := t.Rules(topic)
		for i := range m.readers {
			if err := m.readTopic(&m.readers[i], topic, &rule); err != nil {
				return swap, err
			}
		}
	}
	m.inputs.drain()
	m.endChunk()
	m.outputs.drain()
	w.footer.times = w.footer.times.thinned()
	output, err := w.finishWithKeys(runs[0].From, runs[len(runs)-1].To, runs)
	swap.Output = output
	return swap, err
}

// handling is what a merge does with a chunk.
type handling uint8

const (
	dropped  handling = iota // it goes unread, so its corruption or loss stops no task
	reused                   // it stays in its pack
	copied                   // its frame is copied unchecked, since the verification decodes it
	repacked                 // its retained batches go into new chunks
)

// mergePlan decides on the chunks of a merge.
type mergePlan struct {
	reuse          func(manifest.File) bool
	topics         map[uint64]copiedTopic // all of the output
	withTimestamps bool
}

// copiedTopic estimates how many bytes and records of a topic a merge writes into new packs.
type copiedTopic struct {
	bytes   int64
	records uint64
}

// chunkLimit returns the size at which a merge ends a chunk. A Scanner keeps one chunk of every topic in memory, so the
// more topics the run has, the smaller its chunks are.
func (p *mergePlan) chunkLimit(rule *manifest.Rule) int {
	return min(max(4*scanBytes/max(len(p.topics), 1), chunkBytes/16), chunkLimit(*rule))
}

func (p *mergePlan) handlingOf(run *manifest.Run, k *Chunk, rule *manifest.Rule) handling {
	switch count, isWhole := k.retained(*rule); {
	case p.reuse(run.Packs[k.Pack]): // deleted chunks stay in the index, so that a purge finds them
		return reused
	case count == 0:
		return dropped
	case isWhole && (k.Raw >= int64(p.chunkLimit(rule)/4) || p.wouldNotChange(k, rule)):
		return copied
	}
	return repacked
}

// wouldNotChange reports whether repacking a small, whole chunk would only make the same one again.
func (p *mergePlan) wouldNotChange(k *Chunk, rule *manifest.Rule) bool {
	isAlone := p.topics[k.Topic].records == k.Count
	keepsAll := rule.Compacted == nil && k.Position >= rule.Floor // compaction drops holes, and pins are only counted
	return isAlone && keepsAll && p.withTimestamps == (k.MaxTimestamp != 0)
}

// merger passes each chunk from its reader through inputs and outputs, which keep the order.
type merger struct {
	*writer
	readers  []runReader
	inputs   *pipeline[inputChunk]
	retained filter
	draft    draft
	outputs  *pipeline[outputChunk]
	buf      []byte
}

// measure notes the topics and times of an input, and gives it a reader.
func (m *merger) measure(run *manifest.Run) error {
	f, err := m.s.footer(run)
	if err != nil {
		return err
	}
	m.readers = append(m.readers, runReader{s: m.s, run: run, blocks: f.blocks})
	m.footer.times = append(m.footer.times, f.times...)
	m.hasKeys = m.hasKeys || run.Keys.IsKeys
	for k, err := range m.s.walk(run, bound{}, func(*Chunk) bool { return true }) {
		if err != nil {
			return err
		}
		rule := m.Rules(k.Topic)
		m.hasKeys = m.hasKeys || isIndexed(&rule)
		count, _ := k.retained(rule)
		topic := m.plan.topics[k.Topic]
		if m.plan.reuse(run.Packs[k.Pack]) {
			// Merge visits only the topics in this map. Without an entry, the new index would lack the reused chunks.
			m.plan.topics[k.Topic] = topic
		} else if count > 0 {
			m.plan.topics[k.Topic] = copiedTopic{topic.bytes + k.share(count), topic.records + count}
		}
	}
	return nil
}

// readTopic queues a run's chunks of a topic, and skips those of earlier topics.
func (m *merger) readTopic(r *runReader, topic uint64, rule *manifest.Rule) error {
	for m.err == nil {
		k, err := r.peek()
		if k == nil || k.Topic > topic {
			return err
		}
		in := inputChunk{Chunk: k, run: r.run, rule: *rule}
		if k.Topic == topic {
			in.handling = m.plan.handlingOf(r.run, k, rule)
		}
		switch in.handling {
		case dropped:
		case reused:
			m.inputs.add(in, 0)
		default:
			frame, err := r.frame(&m.buf)
			if err != nil {
				return err
			}
			in.frame = m.inputs.keep(frame)
			m.inputs.add(in, k.Raw)
		}
		r.skip()
	}
	return m.err
}

// decodeGroup decodes the chunks that are to be repacked. It is safe for concurrent use.
func (m *merger) decodeGroup(g *group[inputChunk]) {
	for i := range g.items {
		if k := &g.items[i]; k.handling == repacked {
			k.decode(g)
		}
	}
}

// take passes a chunk on to the outputs, or its batches to the draft.
func (m *merger) take(k *inputChunk) {
	// End the draft before a chunk of another topic, since a chunk holds only one. Also end it before a chunk that is
	// reused or copied: the draft has earlier offsets, so the index must list it first.
	if k.Topic != m.draft.Topic || k.handling != repacked {
		m.endChunk()
	}
	switch {
	case m.err != nil:
	case k.isCorrupt:
		m.err = m.s.explain(k)
	case k.handling == reused:
		m.outputs.add(outputChunk{Chunk: *k.Chunk, reused: &k.run.Packs[k.Pack]}, 0)
	case k.handling == copied:
		m.outputs.add(outputChunk{Chunk: *k.Chunk, frame: m.outputs.keep(k.frame)}, k.Stored)
	default:
		m.repack(k)
	}
}

func (m *merger) repack(k *inputChunk) {
	m.hashed.sum -= k.hash() // VerifyBuilt adds it for each such chunk in the inputs' indexes
	limit := m.plan.chunkLimit(&k.rule)
	for i := range k.batches {
		m.retained.each(&k.batches[i], &k.rule, func(b *Batch) {
			m.hashed.addBatch(b, &k.rule)
			if b.isLarge() {
				m.endChunk()
				sealAlone(b, m.outputs)
				return
			}
			m.draft.add(b)
			if m.draft.size() >= limit {
				m.endChunk()
			}
		})
	}
}

func (m *merger) endChunk() {
	if m.draft.Count > 0 {
		m.draft.seal(m.outputs)
	}
}

func (m *merger) store(k *outputChunk) {
	if k.reused != nil {
		m.refer(k.Chunk, *k.reused)
	} else {
		m.add(k.Chunk, k.frame, m.plan.topics[k.Topic].bytes)
	}
}
