package kafka

import (
	"hash/maphash"
	"math"
	"sync"

	"github.com/logd-io/logd/internal/wire/record"
)

// produceMaxTracked bounds produceState.open, to about 32 KiB.
const produceMaxTracked = 1024

var produceSeed = maphash.MakeSeed()

// produceState knows which idempotent batches of a connection have not succeeded. The cluster lets an unknown producer
// start at any sequence, so a batch could otherwise overtake a first one that has failed (KF3). The zero value is ready.
type produceState struct {
	mu   sync.Mutex
	open map[uint64]produceRange // by the hash of a produceSource; guarded by mu
	// untracked counts the batches that did not fit into open, and have not succeeded. Each may be the predecessor of any
	// other. Guarded by mu.
	untracked int
}

// produceSource has its own sequence.
type produceSource struct {
	producer  int64
	epoch     int16
	partition string
}

// produceRange has the first sequences of the lowest and the highest batch that have not succeeded.
type produceRange struct{ lowest, highest int32 }

// produceTicket stands for a batch in a produceState. It is zero if the producer is not idempotent.
type produceTicket struct {
	source         uint64
	sequence, next int32
	isIdempotent   bool
	isTracked      bool
}

// begin notes a batch of count records, and sets its HasPredecessor.
func (s *produceState) begin(partition string, b *record.KafkaBatch, count int32) produceTicket {
	if !b.IsIdempotent() {
		return produceTicket{}
	}
	t := produceTicket{
		source:   maphash.Comparable(produceSeed, produceSource{b.ProducerID, b.Epoch, partition}),
		sequence: b.Sequence, next: (b.Sequence + count) & math.MaxInt32, isIdempotent: true,
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	open, isKnown := s.open[t.source]
	if !isKnown || producePrecedes(b.Sequence, open.lowest) {
		open.lowest = b.Sequence
	}
	if !isKnown || producePrecedes(open.highest, b.Sequence) {
		open.highest = b.Sequence
	}
	b.HasPredecessor = open.lowest != b.Sequence || s.untracked > 0 && b.Sequence != 0
	t.isTracked = isKnown || len(s.open) < produceMaxTracked
	if !t.isTracked {
		s.untracked++
		return t
	}
	if s.open == nil {
		s.open = map[uint64]produceRange{}
	}
	s.open[t.source] = open
	return t
}

// succeed notes that a batch is in the log. Lower sequences no longer matter then, since the cluster knows the producer.
func (s *produceState) succeed(t produceTicket) {
	if !t.isIdempotent {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if !t.isTracked {
		s.untracked--
	}
	open, isKnown := s.open[t.source]
	switch {
	case !isKnown:
	case producePrecedes(open.highest, t.next):
		delete(s.open, t.source)
	case producePrecedes(open.lowest, t.next):
		s.open[t.source] = produceRange{t.next, open.highest}
	}
}

// producePrecedes compares two sequences, which wrap after 2³¹−1.
func producePrecedes(a, b int32) bool { return (b-a)<<1 > 0 }
