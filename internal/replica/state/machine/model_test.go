package machine

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/consensus/raftstore"
	"github.com/logd-io/logd/internal/wire/record"
)

var onceSeed = flag.Uint64("once-seed", 1, "first seed of the differential test of the producer table")

// history is a model of machine.decide that forgets nothing, and derives the window from the whole log. It
// knows the most recent producers, ordered by their last batch, and the last record.Window batches of each in its
// current epoch. It knows the most recent request ids, ordered by their first record.
type history struct {
	producers, keys int // how many producers and keys the tables hold at most
	next            record.Offset
	batches         []sequencedBatch // every batch that advanced a sequence, in log order
	keyed           []keyOffset      // every key that was added, in log order
}

type sequencedBatch struct {
	h      legacyBatch
	offset record.Offset
	isNew  bool // the producer was unknown before this batch
}

type keyOffset struct {
	key    [16]byte
	offset record.Offset
}

// lookupProducer looks up a producer. It returns the batches of the producer's current epoch since the producer last
// entered the table, or nil batches if the producer is not known.
func (m *history) lookupProducer(id [16]byte) (principalHash uint64, epoch uint32, batches []sequencedBatch) {
	others := map[[16]byte]bool{}
	last := -1
	for i := len(m.batches) - 1; i >= 0 && last < 0; i-- {
		switch other := m.batches[i].h.Producer; {
		case other == id:
			last = i
		default:
			others[other] = true
		}
	}
	if last < 0 || len(others) >= m.producers {
		return 0, 0, nil
	}
	epoch = m.batches[last].h.Epoch
	for i := last; i >= 0; i-- {
		if p := m.batches[i]; p.h.Producer == id {
			if p.h.Epoch != epoch {
				break
			}
			batches = append(batches, p)
			if p.isNew {
				break
			}
		}
	}
	slices.Reverse(batches)
	return m.batches[last].h.PrincipalHash, epoch, batches
}

func (m *history) key(key [16]byte) (offset record.Offset, ok bool) {
	for _, k := range m.keyed[max(0, len(m.keyed)-m.keys):] {
		if k.key == key {
			return k.offset, true
		}
	}
	return 0, false
}

func (m *history) decide(h *legacyBatch) Outcome {
	sequenced := h.Producer != [16]byte{}
	isNew := false
	if sequenced {
		principalHash, epoch, batches := m.lookupProducer(h.Producer)
		isNew = batches == nil
		var next uint64
		if !isNew {
			last := batches[len(batches)-1].h
			next = last.FirstSeq + uint64(last.Count)
		}
		known := slices.IndexFunc(batches[max(0, len(batches)-record.Window):], func(p sequencedBatch) bool {
			return p.h.FirstSeq == h.FirstSeq && p.h.Count == h.Count
		})
		switch {
		case isNew && h.FirstSeq != 0, !isNew && principalHash != h.PrincipalHash:
			return Outcome{Verdict: UnknownProducer}
		case isNew:
		case h.Epoch < epoch:
			return Outcome{Verdict: Fenced, Epoch: epoch}
		case h.Epoch > epoch && h.FirstSeq != 0:
			return Outcome{Verdict: Gap}
		case h.Epoch > epoch, h.FirstSeq == next:
		case known >= 0:
			p := batches[max(0, len(batches)-record.Window):][known]
			return outcomeAt(Duplicate, p.offset, h.Count)
		default:
			return Outcome{Verdict: Gap, Want: next}
		}
	}
	o := PartOutcome{Verdict: Accepted, Offset: m.next}
	if h.Key != (record.Key{}) {
		if off, ok := m.key(h.Key); ok {
			o.Verdict, o.Offset = Duplicate, off
		} else {
			m.keyed = append(m.keyed, keyOffset{h.Key, m.next})
		}
	}
	if sequenced {
		m.batches = append(m.batches, sequencedBatch{h: *h, offset: o.Offset, isNew: isNew})
	}
	if o.Verdict == Accepted {
		m.next += record.Offset(h.Count)
	}
	return outcomeAt(o.Verdict, o.Offset, h.Count)
}

// script makes batches that producers with a window in flight would send, through
// failovers: in sequence, repeated, with other bounds, out of order, in old epochs.
type script struct {
	rng  *rand.Rand
	sent map[[16]byte][]legacyBatch // recent batches of each producer
}

func (s *script) next() legacyBatch {
	r := s.rng
	if r.IntN(8) == 0 { // a batch without a producer, as if sent directly to a node
		h := legacyBatch{Count: 1 + r.Uint32N(3)}
		if r.IntN(2) == 0 {
			h.Count, h.Key = 1, [16]byte{byte(1 + r.IntN(12))}
		}
		return h
	}
	id := [16]byte{byte(1 + r.IntN(7))}
	sent := s.sent[id]
	h := legacyBatch{Producer: id, PrincipalHash: 1, Count: 1 + r.Uint32N(3)}
	if n := len(sent); n > 0 {
		last := sent[n-1]
		h.Epoch, h.FirstSeq = last.Epoch, last.FirstSeq+uint64(last.Count)
		switch r.IntN(16) {
		case 0, 1, 2, 3, 4: // repeat a batch from the window, or a slightly older one
			h = sent[n-1-r.IntN(min(n, record.Window+2))]
		case 5: // repeat a batch with another count
			h = sent[n-1-r.IntN(n)]
			h.Count = 1 + r.Uint32N(4)
		case 6:
			h.FirstSeq += 1 + r.Uint64N(3)
		case 7:
			h.Epoch, h.FirstSeq = h.Epoch+1, 0
		case 8:
			h.Epoch, h.FirstSeq = h.Epoch+1, r.Uint64N(3)
		case 9:
			h.Epoch -= min(h.Epoch, 1)
		case 10:
			h.PrincipalHash = 2
		case 11:
			h.Epoch, h.FirstSeq = 0, 0
		}
	}
	if h.Count == 1 && h.Key == [16]byte{} && r.IntN(4) == 0 {
		h.Key = [16]byte{byte(1 + r.IntN(12))}
	}
	s.sent[id] = append(sent, h)
	if len(sent) > 2*record.Window {
		s.sent[id] = slices.Clone(s.sent[id][1:])
	}
	return h
}

// I4: the tables give the same verdicts as a model with the whole log, whatever they have forgotten and
// however often the state went through a checkpoint. A restored machine forgets the same things as one that
// was never restored.
func TestDeduplicationMatchesItsModel(t *testing.T) {
	const maxP, maxK = 4, 6
	capped := func(m *Machine) *Machine {
		m.producers.max, m.recent.max = maxP, maxK
		return m
	}
	seen := map[Verdict]int{}
	for seed := *onceSeed; seed < *onceSeed+60; seed++ {
		rng := rand.New(rand.NewPCG(seed, 0))
		s := &script{rng: rng, sent: map[[16]byte][]legacyBatch{}}
		model := &history{producers: maxP, keys: maxK}
		uninterrupted, restored := capped(New()), capped(New())
		for i := range 600 {
			h := s.next()
			want := model.decide(&h)
			at := fmt.Sprintf("seed %d, batch %d: %+v", seed, i, h)
			require.Equal(t, want, uninterrupted.decide(&h), at)
			require.Equal(t, want, restored.decide(&h), "restored; %s", at)
			require.Equal(t, model.next, record.Offset(uninterrupted.Next), at)
			seen[want.Verdict]++
			if rng.IntN(10) == 0 {
				m, err := Decode(restored.Encode())
				require.NoError(t, err, at)
				restored = capped(m)
			}
		}
		require.Equal(t, uninterrupted.Encode(), restored.Encode(), "seed %d", seed)
	}
	t.Logf("seeds from %d on; verdicts: %v", *onceSeed, seen)
	for v := Accepted; v <= UnknownProducer; v++ {
		require.Greater(t, seen[v], 100, "verdict %d occurred too rarely", v)
	}
}

// The machine remembers 4,096 producers with five batches each, and 65,536 request ids. The full tables fit into a
// checkpoint.
func TestDeduplicationWindowSizes(t *testing.T) {
	m := New()
	id := func(i int) (id [16]byte) {
		id[0], id[1], id[2], id[15] = byte(i), byte(i>>8), byte(i>>16), 1
		return id
	}
	h := func(p int, seq uint64) *legacyBatch {
		return &legacyBatch{Producer: id(p), PrincipalHash: 1, FirstSeq: seq, Count: 1}
	}
	for p := range 4096 {
		for seq := range uint64(6) {
			require.Equal(t, Accepted, m.decide(h(p, seq)).Verdict)
		}
	}
	require.Equal(t, Outcome{Verdict: Gap, Want: 6}, m.decide(h(0, 0)), "the sixth newest batch is outside the window")
	for seq := range uint64(5) {
		require.Equal(t, outcomeAt(Duplicate, record.Offset(1+seq), 1), m.decide(h(0, 1+seq)))
	}
	// A repeated batch does not keep its producer in the table, because it appends nothing.
	require.Equal(t, Accepted, m.decide(h(4096, 0)).Verdict)
	require.Equal(t, UnknownProducer, m.decide(h(0, 6)).Verdict)
	require.Equal(t, Duplicate, m.decide(h(1, 5)).Verdict)

	key := func(i int) *legacyBatch { return &legacyBatch{Key: id(i), Count: 1} }
	base := m.Next
	for i := range 65536 {
		require.Equal(t, Accepted, m.decide(key(i)).Verdict)
	}
	require.Equal(t, outcomeAt(Duplicate, record.Offset(base), 1), m.decide(key(0)))
	require.Equal(t, Accepted, m.decide(key(65536)).Verdict)
	require.Equal(t, Accepted, m.decide(key(0)).Verdict, "an evicted key counts as new")
	require.Equal(t, Duplicate, m.decide(key(2)).Verdict)
	require.Less(t, len(m.Encode()), raftstore.SmallBytes)
}
