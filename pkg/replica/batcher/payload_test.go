package batcher

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/pkg/replica/entry"
	"github.com/logd-io/logd/pkg/replica/machine"
)

var records = testutil.Batch[string]

func proposalOf(batches ...Batch) *proposal {
	b := New(Config{MaxBytes: 1 << 30, Metrics: NewMetrics(nil)})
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
	require.NoError(t, entry.Batches(payload, func(h *entry.Batch) { hs = append(hs, *h) }))
	return hs
}

func TestPayloadRoundTrip(t *testing.T) {
	one := Batch{Producer: [16]byte{1}, PrincipalHash: 7, Epoch: 3, FirstSeq: 9, Count: 2, Records: records("a", "bc"), Timestamp: 11}
	keyed := Batch{Key: [16]byte{5}, Count: 1, Records: records("k"), Timestamp: 12}
	both := Batch{Producer: [16]byte{2}, Key: [16]byte{6}, Count: 1, Records: records(""), Timestamp: -1}
	payload := proposalOf(one, keyed, both).encode()
	hs := decodeAll(t, payload)
	require.Len(t, hs, 3)
	for i, want := range []Batch{one, keyed, both} {
		h := hs[i]
		require.Equal(t, want, Batch{Producer: h.Producer, PrincipalHash: h.PrincipalHash, Epoch: h.Epoch, FirstSeq: h.FirstSeq,
			Count: h.Count, Key: h.Key, Records: payload[h.Pos : h.Pos+h.Len], Timestamp: h.Timestamp})
	}
}

func TestAnonymousNeighboursAreMerged(t *testing.T) {
	anon := func(ts int64, msgs ...string) Batch {
		return Batch{Count: uint32(len(msgs)), Records: records(msgs...), Timestamp: ts}
	}
	pr := proposalOf(anon(5, "a"), anon(9, "b", "c"), Batch{Producer: [16]byte{1}, Count: 1, Records: records("p")},
		anon(1, "d"), Batch{Key: [16]byte{1}, Count: 1, Records: records("k")}, anon(2, "e"))
	require.Equal(t, []int{2, 1, 1, 1, 1}, pr.groups)
	payload := pr.encode()
	hs := decodeAll(t, payload)
	require.Len(t, hs, 5)
	require.Equal(t, uint32(3), hs[0].Count)
	require.Equal(t, int64(9), hs[0].Timestamp, "a merged batch is as new as its newest record")
	require.Equal(t, records("a", "b", "c"), payload[hs[0].Pos:hs[0].Pos+hs[0].Len])

	pr.decide([]machine.Outcome{{Offset: 10}, {Offset: 13}, {Verdict: machine.Duplicate, Offset: 2}, {Offset: 14}, {Offset: 15}}, 0)
	want := []uint64{10, 11, 13, 2, 14, 15}
	for i, p := range pr.waiting {
		res, err := p.Result()
		require.NoError(t, err)
		require.EqualValues(t, want[i], res.FirstOffset, i)
		require.Equal(t, i == 3, res.Duplicate)
	}
}

func TestEntryStaysBelowItsLimitUnlessOneBatchIsLarger(t *testing.T) {
	big := Batch{Count: 1, Records: records(string(make([]byte, entry.FullBytes/2)))}
	huge := Batch{Count: 1, Records: records(string(make([]byte, entry.FullBytes*2)))}
	b := New(Config{MaxBytes: 1 << 30, Metrics: NewMetrics(nil)})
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
		batches[i] = Batch{Producer: [16]byte{byte(i), 1}, Count: 1, Records: records("some record")}
	}
	pr := proposalOf(batches...)
	require.LessOrEqual(t, testing.AllocsPerRun(20, func() {
		for i, p := range pr.waiting {
			p.batch.Records = batches[i].Records
		}
		pr.encode()
	}), 1.0)
}
