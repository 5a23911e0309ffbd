package batcher

import (
	"slices"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/record"
)

var records = testutil.Batch[string]

// withRecords returns b as a legacy batch with b.Count records.
func withRecords(b Batch, records []byte) Batch {
	b.Legacy, b.Parts = true, []record.Part{{Topic: record.DefaultTopic, Count: b.Count, Records: records}}
	return b
}

// withRequestID returns a copy of b whose first part has the request id.
func withRequestID(b Batch, key record.Key) Batch {
	b.Parts = slices.Clone(b.Parts)
	b.Parts[0].Key = key
	return b
}

// emptyState is a machine without records that has applied an entry of the current term.
type emptyState struct{ atomic.Uint64 }

func (s *emptyState) LockMachine() *machine.Machine { return machine.NewAt("", 1, s.Load(), 0) }
func (*emptyState) UnlockMachine()                  {}

func proposalOf(batches ...Batch) *proposal {
	b := New(Config{State: new(emptyState), MaxBytes: 1 << 30, Metrics: NewMetrics(nil)})
	for _, x := range batches {
		p, err := b.Submit(x)
		if err != nil {
			panic(err)
		}
		_ = p
	}
	return b.takeRound()[0]
}

func decodeAll(t testing.TB, payload []byte) []entry.Batch {
	var hs []entry.Batch
	require.NoError(t, entry.Batches(payload, func(h *entry.Batch) {
		hs = append(hs, *h)
		hs[len(hs)-1].Parts = slices.Clone(h.Parts)
	}))
	return hs
}

func TestPayloadRoundTrip(t *testing.T) {
	one := withRecords(Batch{Sequence: Sequence{Producer: [16]byte{1}, PrincipalHash: 7, Epoch: 3, FirstSeq: 9}, Count: 2, Timestamp: 11}, records("a", "bc"))
	keyed := withRequestID(withRecords(Batch{Count: 1, Timestamp: 12}, records("k")), [16]byte{5})
	both := withRequestID(withRecords(Batch{Sequence: Sequence{Producer: [16]byte{2}}, Count: 1, Timestamp: -1}, records("")), [16]byte{6})
	payload := proposalOf(one, keyed, both).encode()
	hs := decodeAll(t, payload)
	require.Len(t, hs, 3)
	for i, want := range []Batch{one, keyed, both} {
		h := hs[i]
		require.Equal(t, want, Batch{Sequence: Sequence{Producer: h.Producer, PrincipalHash: h.PrincipalHash, Epoch: h.Epoch, FirstSeq: h.FirstSeq},
			Count: h.Count, Parts: h.Parts, Legacy: h.Legacy, Timestamp: h.Timestamp})
	}
}

func TestAnonymousNeighboursAreMerged(t *testing.T) {
	anon := func(ts int64, msgs ...string) Batch {
		return withRecords(Batch{Count: uint32(len(msgs)), Timestamp: ts}, records(msgs...))
	}
	pr := proposalOf(anon(5, "a"), anon(9, "b", "c"), withRecords(Batch{Sequence: Sequence{Producer: [16]byte{1}}, Count: 1}, records("p")),
		anon(1, "d"), withRequestID(withRecords(Batch{Count: 1}, records("k")), [16]byte{1}), anon(2, "e"))
	payload := pr.encode()
	hs := decodeAll(t, payload)
	require.Len(t, hs, 5)
	require.Equal(t, uint32(3), hs[0].Count)
	require.Equal(t, int64(9), hs[0].Timestamp, "a merged batch is as new as its newest record")
	require.Equal(t, records("a", "b", "c"), payload[hs[0].Pos:hs[0].Pos+hs[0].Len])

	at := func(v machine.Verdict, offset record.Offset) machine.Outcome {
		return machine.Outcome{Verdict: v, Parts: []machine.PartOutcome{{Verdict: v, Offset: offset}}}
	}
	const ok = machine.Accepted
	pr.decide([]machine.Outcome{at(ok, 10), at(ok, 13), at(machine.Duplicate, 2), at(ok, 14), at(ok, 15)}, 0)
	close(pr.done)
	want := []uint64{10, 11, 13, 2, 14, 15}
	for i, p := range pr.waiting {
		res, err := p.Result()
		require.NoError(t, err)
		require.EqualValues(t, want[i], res.FirstOffset, i)
		require.Equal(t, i == 3, res.Duplicate)
	}
}

func TestEntryStaysBelowItsLimitUnlessOneBatchIsLarger(t *testing.T) {
	big := withRecords(Batch{Count: 1}, records(string(make([]byte, entry.FullBytes/2))))
	huge := withRecords(Batch{Count: 1}, records(string(make([]byte, entry.FullBytes*2))))
	b := New(Config{State: new(emptyState), MaxBytes: 1 << 30, Metrics: NewMetrics(nil)})
	for _, x := range []Batch{big, big, big, huge, big} {
		_, err := b.Submit(x)
		require.NoError(t, err)
	}
	var sizes []int
	for _, pr := range append(b.takeRound(), b.takeRound()...) {
		sizes = append(sizes, len(pr.waiting))
	}
	require.Equal(t, []int{1, 1, 1, 1, 1}, sizes)
}

func TestEncodingAProposalAllocatesOnce(t *testing.T) {
	batches := make([]Batch, 64)
	for i := range batches {
		batches[i] = withRecords(Batch{Sequence: Sequence{Producer: [16]byte{byte(i), 1}}, Count: 1}, records("some record"))
	}
	pr := proposalOf(batches...)
	require.LessOrEqual(t, testing.AllocsPerRun(20, func() {
		pr.encode()
	}), 1.0)
}
