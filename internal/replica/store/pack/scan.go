package pack

import (
	"math"
	"slices"
	"sort"

	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/wire/record"
)

// scanBytes is about the most that a Scanner keeps of decoded chunks.
const scanBytes = 32 << 20

// Scanner reads a run in the order of positions. A run is sorted by topic, so it merges the topics, and keeps some
// decoded batches of each. If a topic's chunk exceeds that topic's share of scanBytes, the Scanner keeps a part, and
// decodes the chunk again for the rest. It reads a large record only once that is the next batch. One goroutine uses a Scanner.
type Scanner struct {
	s      *Store
	run    *manifest.Run
	topics scanHeap
	buf    buffers
}

type scannedTopic struct {
	id       uint64
	position record.Position // its next record lies here or later
	share    int64
	batches  []Batch
	after    record.Position // the value of position after the batches; math.MaxUint64 at the topic's end
}

// Scan returns a scanner for the batches that end after from(topic). That may be math.MaxUint64 for a topic to skip.
func (s *Store) Scan(run *manifest.Run, from func(topic uint64) record.Position) (*Scanner, error) {
	sc := &Scanner{s: s, run: run}
	var t *scannedTopic
	var total int64
	for k, err := range s.walk(run, bound{}, func(*Chunk) bool { return true }) {
		if err != nil {
			return nil, err
		}
		if t == nil || t.id != k.Topic {
			t = &scannedTopic{id: k.Topic, position: max(from(k.Topic), k.Position)}
		}
		if k.End > t.position {
			if t.share == 0 {
				sc.topics = append(sc.topics, t)
			}
			t.share += k.Raw
			total += k.Raw
		}
	}
	for _, t := range sc.topics {
		t.share = int64(scanBytes / 2 * (float64(t.share)/float64(total) + 1/float64(len(sc.topics))))
	}
	for i := range slices.Backward(sc.topics) {
		sc.topics.sink(i)
	}
	return sc, nil
}

// Next returns the next immutable batch, or nil at the end. After an error, it may be called again.
func (sc *Scanner) Next() (*Batch, error) {
	for len(sc.topics) > 0 && sc.topics[0].position != math.MaxUint64 {
		t := sc.topics[0]
		if len(t.batches) == 0 {
			if err := sc.load(t); err != nil {
				return nil, err
			}
		}
		var b *Batch
		// position was only a lower bound. If the batch lies later, another topic may have to go first.
		if len(t.batches) > 0 && t.batches[0].Position <= t.position {
			b = &t.batches[0]
			t.batches = t.batches[1:]
		}
		if len(t.batches) > 0 {
			t.position = t.batches[0].Position
		} else {
			t.position = t.after
			t.batches = nil
		}
		sc.topics.sink(0)
		if b != nil {
			return b, nil
		}
	}
	return nil, nil
}

// load copies the topic's next batches: the one at its position, and more within its share.
func (sc *Scanner) load(t *scannedTopic) error {
	k, err := sc.s.seek(sc.run, bound{topic: t.id, position: t.position})
	t.after = math.MaxUint64
	if k == nil {
		return err
	}
	t.after = k.Position
	if k.Position > t.position {
		return nil
	}
	if len(sc.topics) > maxAhead {
		sc.s.borrow(sc.run.Packs[k.Pack])
	}
	if k.IsLarge() { // the Scanner's own buffers would keep their size
		t.batches, err = sc.s.readChunk(new(buffers), sc.run, k)
		t.after = k.End
		return err
	}
	all, err := sc.s.readChunk(&sc.buf, sc.run, k)
	if err != nil {
		return err
	}
	all = all[sort.Search(len(all), func(i int) bool { return all[i].PositionAfter() > t.position }):]
	t.after = k.End
	size := 0
	for i := range all {
		// The batch at the position is kept even beyond the share, or the scan would make no progress.
		if int64(size+len(all[i].Records)+i*rowBytes) > t.share && all[i].Position > t.position {
			t.after = all[i].Position
			all = all[:i]
			break
		}
		size += len(all[i].Records)
	}
	// The next load reuses the buffers.
	t.batches = slices.Clone(all)
	memory := make([]byte, size)
	for i := range t.batches {
		n := copy(memory, all[i].Records)
		t.batches[i].Records = memory[:n:n]
		memory = memory[n:]
	}
	return nil
}

// scanHeap has the topic with the lowest position first. Its size never changes.
type scanHeap []*scannedTopic

func (h scanHeap) sink(i int) {
	for child := 2*i + 1; child < len(h); i, child = child, 2*child+1 {
		if child+1 < len(h) && h[child+1].position < h[child].position {
			child++
		}
		if h[i].position <= h[child].position {
			return
		}
		h[i], h[child] = h[child], h[i]
	}
}
