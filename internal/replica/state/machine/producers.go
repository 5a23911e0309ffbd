package machine

import (
	"container/list"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
)

// maxProducers bounds the producer table. Beyond it, the machine forgets the producer whose last batch is
// the oldest in the log.
const maxProducers = 4096

// Outcome is the verdict on a batch, with the details for the response to its producer.
type Outcome struct {
	Verdict Verdict
	Count   uint32
	Want    uint64        // gap: the sequence that has to come next
	Epoch   uint32        // fenced: the current epoch
	Parts   []PartOutcome // the outcomes of the batch's parts, if accepted, duplicate or copied
	Marks   []Verdict     // the verdicts on the batch's marks, if it has any
	HasCall bool          // the batch is a call about a transaction
	Call    TransactionResult
}

// rememberedBatch is one appended batch of a producer.
type rememberedBatch struct {
	firstSeq uint64
	// at is the position at which the accepted parts begin. For a legacy batch it is the offset of the first record.
	at      uint64
	skipped uint64 // a bit for each part that took no positions
	count   uint32
	parts   uint8
	spreads []uint16 // by part: the count of partitions by which it was spread, or 0; nil: none was
}

func (r *rememberedBatch) noteSpread(part int, partitions uint16) {
	if r.spreads == nil {
		r.spreads = make([]uint16, r.parts)
	}
	r.spreads[part] = partitions
}

// producer is the state of one producer id. It changes only with the entries of the log, so every node
// forgets the producer at the same entry.
type producer struct {
	id            [16]byte
	principalHash uint64
	epoch         uint32
	nextSeq       uint64
	window        [record.Window]rememberedBatch // oldest first
	kept          int                            // number of used elements of window
	element       *list.Element                  // in producers.order
	// positionAfter is the position after the producer's last batch, or after the checkpoint that the producer was
	// decoded from. The value can differ between nodes, so no verdict may depend on it.
	positionAfter record.Position
}

// remember adds a batch to the window and moves the sequence on.
func (p *producer) remember(r rememberedBatch) {
	if p.kept == record.Window {
		copy(p.window[:], p.window[1:])
		p.kept--
	}
	p.window[p.kept] = r
	p.kept++
	p.nextSeq = r.firstSeq + uint64(r.count)
}

// producers is the table of known producers. It is deterministic: equal calls in equal order leave
// equal tables.
type producers struct {
	byID  map[[16]byte]*producer
	order *list.List // holds *producer, least recently appended first
	max   int
}

func newProducers(max int) *producers {
	return &producers{byID: make(map[[16]byte]*producer), order: list.New(), max: max}
}

// check returns the verdict on h without changing the table. For a duplicate it returns the remembered batch too.
// parts is the number of parts that the table stores for h.
func (t *producers) check(h *entry.Batch, parts int) (_ Outcome, first rememberedBatch) {
	if h.Producer == [16]byte{} {
		return Outcome{Verdict: Accepted, Count: h.Count}, first
	}
	p := t.byID[h.Producer]
	switch {
	case p == nil:
		if h.FirstSeq != 0 {
			// The producer may have been forgotten, and this batch may be in the log already (I4).
			return Outcome{Verdict: UnknownProducer}, first
		}
		return Outcome{Verdict: Accepted, Count: h.Count}, first
	case p.principalHash != h.PrincipalHash:
		// Another principal could otherwise fence the producer, or use up its sequences. The id looks unknown to it.
		return Outcome{Verdict: UnknownProducer}, first
	case h.Epoch < p.epoch:
		// The producer has given this epoch up. A late batch would land behind its newer records.
		return Outcome{Verdict: Fenced, Epoch: p.epoch}, first
	case h.Epoch > p.epoch:
		if h.FirstSeq != 0 {
			// The epoch's first batch is missing, and this one would overtake it.
			return Outcome{Verdict: Gap}, first
		}
		return Outcome{Verdict: Accepted, Count: h.Count}, first
	case h.FirstSeq == p.nextSeq:
		return Outcome{Verdict: Accepted, Count: h.Count}, first
	}
	for _, r := range p.window[:p.kept] {
		// A batch of another shape has other records. As a duplicate, they would be acknowledged but not stored.
		if r.firstSeq == h.FirstSeq && r.count == h.Count && int(r.parts) == parts {
			return Outcome{Verdict: Duplicate, Count: r.count}, r
		}
	}
	return Outcome{Verdict: Gap, Want: p.nextSeq}, first
}

// append records that h, which check accepted, is in the log as r describes, and ends before positionAfter. It
// ignores a batch without a producer.
func (t *producers) append(h *entry.Batch, r rememberedBatch, positionAfter record.Position) {
	if h.Producer == [16]byte{} {
		return
	}
	p := t.byID[h.Producer]
	if p == nil {
		p = &producer{id: h.Producer, principalHash: h.PrincipalHash, epoch: h.Epoch}
		t.insert(p)
	}
	if h.Epoch > p.epoch {
		// Sequences begin again, so a new batch could match a remembered one of the old epoch.
		p.epoch = h.Epoch
		p.nextSeq = 0
		p.kept = 0
	}
	r.firstSeq = h.FirstSeq
	r.count = h.Count
	p.remember(r)
	p.positionAfter = positionAfter
	t.order.MoveToBack(p.element)
}

// insert adds p as the most recent one and forgets the oldest beyond the limit.
func (t *producers) insert(p *producer) {
	p.element = t.order.PushBack(p)
	t.byID[p.id] = p
	if len(t.byID) > t.max {
		t.evictOldest()
	}
}

// evictOldest forgets the producer whose last batch is the oldest. The table must not be empty.
func (t *producers) evictOldest() {
	oldest := t.order.Remove(t.order.Front()).(*producer)
	delete(t.byID, oldest.id)
}

// CanRecognize reports whether the machine would still remember the producer id, assuming that the producer has
// appended a record at or after the given position. The keys of the map are the producers whose batches the machine
// will apply first; each of them may evict an older producer from the table.
func (m *Machine) CanRecognize(id [16]byte, since record.Position, ahead map[[16]byte]int) bool {
	t := m.producers
	if len(t.byID)+len(ahead) < t.max {
		return true
	}
	newer := len(ahead) // producers that may write after the producer id
	for e := t.order.Back(); e != nil; e = e.Prev() {
		p := e.Value.(*producer)
		if p.id == id || p.positionAfter <= since {
			break
		}
		if _, isCounted := ahead[p.id]; !isCounted {
			newer++
		}
	}
	return newer < t.max
}
