package machine

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/identity"
	"github.com/logd-io/logd/internal/replica/state/requestid"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/commitlog"
)

// legacyBatch describes a legacy batch whose records are empty.
type legacyBatch struct {
	Producer, Key           [16]byte
	PrincipalHash, FirstSeq uint64
	Epoch, Count            uint32
}

func (b *legacyBatch) stored() *entry.Batch {
	return &entry.Batch{
		Legacy: true, Producer: b.Producer, PrincipalHash: b.PrincipalHash, Epoch: b.Epoch, FirstSeq: b.FirstSeq, Count: b.Count,
		Parts: []record.Part{{Topic: record.DefaultTopic, Key: b.Key, Count: b.Count, Records: make([]byte, b.Count)}}, PartPos: []uint32{0},
	}
}

func (m *Machine) decide(b *legacyBatch) Outcome {
	return m.decideLegacy(b.stored(), m.Applied, new(Result))
}

func outcomeAt(v Verdict, offset record.Offset, count uint32) Outcome {
	return Outcome{Verdict: v, Count: count, Parts: []PartOutcome{{Verdict: v, Offset: offset}}}
}

// I2, I4: the producer table's decisions, each as a script of batches.
func TestProducerTable(t *testing.T) {
	p, q := [16]byte{1}, [16]byte{2}
	type step struct {
		h    legacyBatch
		want Outcome
	}
	at := func(id [16]byte, epoch uint32, seq uint64, count uint32) legacyBatch {
		return legacyBatch{Producer: id, PrincipalHash: 1, Epoch: epoch, FirstSeq: seq, Count: count}
	}
	ok := func(off record.Offset, count uint32) Outcome { return outcomeAt(Accepted, off, count) }
	dup := func(off record.Offset, count uint32) Outcome {
		return outcomeAt(Duplicate, off, count)
	}
	for name, steps := range map[string][]step{
		"in sequence": {
			{at(p, 0, 0, 2), ok(0, 2)}, {at(p, 0, 2, 3), ok(2, 3)}, {at(q, 0, 0, 1), ok(5, 1)}, {at(p, 0, 5, 1), ok(6, 1)},
		},
		"a known batch is answered with its first offset": {
			{at(p, 0, 0, 2), ok(0, 2)}, {at(q, 0, 0, 1), ok(2, 1)}, {at(p, 0, 2, 1), ok(3, 1)},
			{at(p, 0, 0, 2), dup(0, 2)}, {at(p, 0, 2, 1), dup(3, 1)}, {at(p, 0, 3, 1), ok(4, 1)},
		},
		"a gap is refused and changes nothing": {
			{at(p, 0, 0, 1), ok(0, 1)}, {at(p, 0, 2, 1), Outcome{Verdict: Gap, Want: 1}}, {at(p, 0, 1, 1), ok(1, 1)},
		},
		"a repeat with another sequence range is a gap": {
			{at(p, 0, 0, 4), ok(0, 4)}, {at(p, 0, 0, 2), Outcome{Verdict: Gap, Want: 4}}, {at(p, 0, 2, 4), Outcome{Verdict: Gap, Want: 4}},
		},
		"a new epoch starts at 0 and fences the old one": {
			{at(p, 1, 0, 1), ok(0, 1)}, {at(p, 2, 1, 1), Outcome{Verdict: Gap}}, {at(p, 2, 0, 1), ok(1, 1)},
			{at(p, 1, 1, 1), Outcome{Verdict: Fenced, Epoch: 2}}, {at(p, 2, 0, 1), dup(1, 1)},
		},
		"an unknown producer must start at 0": {
			{at(p, 0, 3, 1), Outcome{Verdict: UnknownProducer}}, {at(p, 0, 0, 1), ok(0, 1)},
		},
		"another principal gets UnknownProducer": {
			{at(p, 0, 0, 1), ok(0, 1)},
			{legacyBatch{Producer: p, PrincipalHash: 2, FirstSeq: 1, Count: 1}, Outcome{Verdict: UnknownProducer}},
			{legacyBatch{Producer: p, PrincipalHash: 2, Epoch: 9, Count: 1}, Outcome{Verdict: UnknownProducer}},
			{at(p, 0, 1, 1), ok(1, 1)},
		},
		"five batches are remembered": {
			{at(p, 0, 0, 1), ok(0, 1)}, {at(p, 0, 1, 1), ok(1, 1)}, {at(p, 0, 2, 1), ok(2, 1)},
			{at(p, 0, 3, 1), ok(3, 1)}, {at(p, 0, 4, 1), ok(4, 1)}, {at(p, 0, 0, 1), dup(0, 1)},
			{at(p, 0, 5, 1), ok(5, 1)}, {at(p, 0, 0, 1), Outcome{Verdict: Gap, Want: 6}}, {at(p, 0, 1, 1), dup(1, 1)},
		},
		"without an id nothing is deduplicated": {
			{legacyBatch{Count: 1}, ok(0, 1)}, {legacyBatch{Count: 1}, ok(1, 1)},
		},
		"a request key is answered by its first offset": {
			{legacyBatch{Key: p, Count: 1}, ok(0, 1)}, {legacyBatch{Key: q, Count: 1}, ok(1, 1)}, {legacyBatch{Key: p, Count: 1}, dup(0, 1)},
		},
		"a key known from another proxy moves the sequence on": {
			{legacyBatch{Producer: p, Key: p, Count: 1}, ok(0, 1)}, {legacyBatch{Producer: q, Key: q, Count: 1}, ok(1, 1)},
			{legacyBatch{Producer: q, Key: p, FirstSeq: 1, Count: 1}, dup(0, 1)},
			{legacyBatch{Producer: q, Key: p, FirstSeq: 1, Count: 1}, dup(0, 1)},
			{legacyBatch{Producer: q, FirstSeq: 2, Count: 1}, ok(2, 1)},
		},
	} {
		t.Run(name, func(t *testing.T) {
			m := New()
			for i, s := range steps {
				next := m.Next
				got := m.decide(&s.h)
				require.Equal(t, s.want, got, "step %d: %+v", i, s.h)
				if got.Verdict == Accepted {
					next += record.Position(s.h.Count)
				}
				require.Equal(t, next, m.Next, "step %d: only an accepted batch takes offsets", i)
			}
			again, err := Decode(m.Encode())
			require.NoError(t, err)
			require.Equal(t, m.Encode(), again.Encode())
		})
	}
}

func TestProducersAreEvictedInLogOrder(t *testing.T) {
	m := New()
	m.producers = newProducers(2)
	id := func(n byte) *legacyBatch { return &legacyBatch{Producer: [16]byte{n}, Count: 1} }
	m.decide(id(1))
	m.decide(id(2))
	m.decide(&legacyBatch{Producer: [16]byte{1}, FirstSeq: 1, Count: 1}) // 2 is now the oldest
	m.decide(id(3))
	require.Equal(t, UnknownProducer, m.decide(&legacyBatch{Producer: [16]byte{2}, FirstSeq: 1, Count: 1}).Verdict)
	require.Equal(t, Accepted, m.decide(&legacyBatch{Producer: [16]byte{1}, FirstSeq: 2, Count: 1}).Verdict)
	require.Equal(t, Accepted, m.decide(&legacyBatch{Producer: [16]byte{3}, FirstSeq: 1, Count: 1}).Verdict)
	require.Len(t, m.producers.byID, 2)
}

func TestRequestIDsAreEvictedInLogOrder(t *testing.T) {
	k := newRecentIDs(3)
	for i := range byte(5) {
		k.add([16]byte{i, 1}, requestid.Original{Offset: record.Offset(i)})
	}
	for i := range byte(5) {
		o, ok := k.find([16]byte{i, 1})
		require.Equal(t, i >= 2, ok, i)
		if ok {
			require.Equal(t, record.Offset(i), o.Offset)
		}
	}
	var order []uint64
	k.each(func(_ [16]byte, o requestid.Original) { order = append(order, uint64(o.Offset)) })
	require.Equal(t, []uint64{2, 3, 4}, order)
}

// I2, I3: a machine is restored from the state at any entry, and the log is replayed from any earlier entry. The
// machine ends in the same state as one that was never restored.
func TestRestartAtEveryEntryAppliesNothingTwice(t *testing.T) {
	seed := int64(7)
	t.Logf("seed %d", seed)
	entries := randomEntries(rand.New(rand.NewPCG(uint64(seed), 0)), 40)
	states := [][]byte{New().Encode()}
	uninterrupted := New()
	var published [][]commitlog.Applied
	for i, e := range entries {
		pub := applyEntry(t, uninterrupted, uint64(i+1), e)
		published = append(published, pub)
		states = append(states, uninterrupted.Encode())
	}
	for at, state := range states {
		for from := 0; from <= at; from++ {
			m, err := Decode(state)
			require.NoError(t, err)
			for i := from; i < len(entries); i++ {
				pub := applyEntry(t, m, uint64(i+1), entries[i])
				if i < at {
					require.Empty(t, pub, "restarted at %d, entry %d was applied twice", at, i+1)
				} else {
					require.Equal(t, published[i], pub)
				}
			}
			require.Equal(t, uninterrupted.Encode(), m.Encode(), "restarted at %d from %d", at, from)
		}
	}
}

func applyEntry(t *testing.T, m *Machine, index uint64, data []byte) []commitlog.Applied {
	var r Result
	_, err := m.Apply(index, 1, false, data, &r)
	require.NoError(t, err)
	return r.Accepted
}

// dataEntry returns a data entry of batches, whose records are empty.
func dataEntry(batches ...legacyBatch) []byte {
	b := entry.BeginData(nil, len(batches))
	for _, x := range batches {
		b = entry.AppendParts(b, x.stored())
	}
	return b
}

// randomEntries mixes new batches, repeats, gaps, keys and control entries.
func randomEntries(rng *rand.Rand, n int) [][]byte {
	entries := [][]byte{entry.BindCluster("00000000-0000-4000-8000-000000000000")}
	for i := 1; i < n; i++ {
		if rng.IntN(8) == 0 {
			entries = append(entries, entry.SetLowest(record.Position(rng.IntN(i))))
			continue
		}
		var bs []legacyBatch
		for range 1 + rng.IntN(3) {
			b := legacyBatch{Count: 1}
			if rng.IntN(3) > 0 {
				b.Producer, b.FirstSeq, b.Epoch = [16]byte{byte(1 + rng.IntN(3))}, uint64(rng.IntN(6)), uint32(rng.IntN(2))
			}
			if rng.IntN(4) == 0 {
				b.Key = [16]byte{byte(1 + rng.IntN(4))}
			}
			bs = append(bs, b)
		}
		entries = append(entries, dataEntry(bs...))
	}
	return entries
}

func TestASecondClusterIsFatal(t *testing.T) {
	m := New()
	applyEntry(t, m, 1, entry.BindCluster("00000000-0000-4000-8000-000000000000"))
	applyEntry(t, m, 2, entry.BindCluster("00000000-0000-4000-8000-000000000000"))
	var mismatch *identity.MismatchError
	_, err := m.Apply(3, 1, false, entry.BindCluster("11111111-0000-4000-8000-000000000000"), &Result{})
	require.ErrorAs(t, err, &mismatch)
}

func TestAnAnnouncementChangesNothing(t *testing.T) {
	m := New()
	_, err := m.applyControl(entry.Announce(entry.Announcement{Index: 7, Digest: 1 << 63, By: "n1.00000001"}), new(Result))
	require.NoError(t, err)
	require.Equal(t, New().Encode(), m.Encode())
}

func FuzzDecode(f *testing.F) {
	m := New()
	m.Cluster = "00000000-0000-4000-8000-000000000000"
	for i := range 4 {
		m.decide(&legacyBatch{Producer: [16]byte{byte(i), 1}, Count: 2})
		m.decide(&legacyBatch{Key: [16]byte{byte(i), 2}, Count: 1})
	}
	f.Add(m.Encode())
	f.Add(New().Encode())
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, b []byte) {
		m, err := Decode(b)
		if err == nil && !bytes.Equal(m.Encode(), b) {
			t.Fatalf("state is not canonical")
		}
	})
}

func TestACheckpointDoesNotHideThatAProducerWasForgotten(t *testing.T) {
	m := New()
	for i := range maxProducers + 1 {
		m.decide(&legacyBatch{Producer: [16]byte{1, byte(i), byte(i >> 8)}, Count: 1})
	}
	m, err := Decode(m.Encode())
	require.NoError(t, err)
	require.False(t, m.CanRecognize([16]byte{1}, 0, nil))
	require.True(t, m.CanRecognize([16]byte{1, 1}, 0, nil))
	require.True(t, m.CanRecognize([16]byte{2}, m.Next, nil))
}
