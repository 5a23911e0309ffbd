package batcher

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

// New nodes replay old logs, so the same batches must give the same entries, verdicts, index and state. The digests come
// from the version that kept legacy batches without parts in memory. Never change them.
func TestBatchesGiveWhatEarlierVersionsGave(t *testing.T) {
	const peer = "11111111-0000-4000-8000-000000000000"
	rng, r := rand.New(rand.NewPCG(1, 2)), newLegacyRig(t)
	sent, seen := map[byte][]Batch{}, map[machine.Verdict]int{}
	for i, phase := range []struct {
		name    string
		control []byte
		want    string
	}{
		{"without topics", entry.BindCluster("00000000-0000-4000-8000-000000000000"),
			"entries 91676fbeaeb1882b, results 5e4b3409779ba224, index 5a07d2bce63fcf28, states 621d552f7d33b46d"},
		{"with topics", entry.SetLimits(entry.Limits{Max: 2, PerMinute: 9}),
			"entries 9dd659aca1d66b37, results 8bbaaba88629be29, index eddca206ad13ac62, states db244ae669b8a88e"},
		{"sealed", entry.ChangeMirror(entry.MirrorChange{Op: entry.Seal, Peer: peer, Patterns: entry.Patterns{"default"}}),
			"entries 6a5829472dc64dde, results e3de23dcf3c9d3b1, index e0bba76cfd2a7bf2, states cb9ed200ee588779"},
	} {
		require.Equal(t, machine.Accepted, r.apply(phase.control).Change)
		entries, results, index, states := sha256.New(), sha256.New(), sha256.New(), sha256.New()
		for range 300 {
			for range 1 + rng.IntN(8) {
				b := randomBatch(rng, sent, i > 0)
				require.NoError(t, b.Check())
				r.submitWithoutDigests(b)
			}
			pr := r.takeRound()[0]
			data := pr.encode()
			applied := r.apply(data)
			r.release(pr.waiting...)
			pr.decide(applied.Outcomes, r.m.Next)
			entries.Write(data)
			for _, o := range applied.Outcomes {
				seen[o.Verdict]++
			}
			for _, p := range pr.waiting {
				fmt.Fprintln(results, recordedText(p.err), p.res.Count, p.res.Duplicate, p.res.Position)
				for _, part := range p.res.Parts {
					fmt.Fprintln(results, part.Offset, part.Duplicate, recordedText(part.Err))
				}
			}
			for _, a := range applied.Accepted {
				fmt.Fprintln(index, a.FirstOffset, a.Count, a.Index, a.Pos, a.Len, a.Timestamp, a.Link)
			}
			fmt.Fprintln(states, r.m.Fingerprint(), sha256.Sum256(r.m.Encode()))
		}
		got := fmt.Sprintf("entries %.8x, results %.8x, index %.8x, states %.8x", entries.Sum(nil), results.Sum(nil), index.Sum(nil), states.Sum(nil))
		require.Equal(t, phase.want, got, phase.name)
	}
	for _, v := range []machine.Verdict{machine.Accepted, machine.Duplicate, machine.Gap, machine.Fenced, machine.UnknownProducer, machine.Sealed} {
		require.Greater(t, seen[v], 20, "the verdict %q occurred too rarely", v)
	}
}

// recordedText returns an error in the words that the digests have.
func recordedText(err error) string {
	if fenced, ok := errors.AsType[apierr.Fenced](err); ok {
		return fmt.Sprint("fenced by epoch ", fenced.Epoch)
	}
	if unknown, ok := errors.AsType[apierr.OutcomeUnknown](err); ok && unknown.Topic != "" {
		return fmt.Sprintf("outcome unknown: a part of the request is at offset %d of topic %q", unknown.Offset, unknown.Topic)
	}
	switch {
	case errors.Is(err, apierr.OutcomeUnknown{}):
		return "outcome unknown"
	case errors.Is(err, apierr.UnknownProducer{}):
		return "unknown producer"
	}
	return fmt.Sprint(err)
}

// randomBatch returns a new, resent or misplaced batch. sent has the earlier batches of each producer.
func randomBatch(rng *rand.Rand, sent map[byte][]Batch, withTopics bool) Batch {
	part := func(topic string) record.Part {
		if rng.IntN(3) == 0 {
			return record.Part{Topic: topic, Count: 1, Records: records("keyed"), Key: record.Key{1, byte(rng.IntN(256)), byte(rng.IntN(2))}}
		}
		values := []string{fmt.Sprint(rng.Uint32()), ""}[:1+rng.IntN(2)]
		return record.Part{Topic: topic, Count: uint32(len(values)), Records: records(values...)}
	}
	b := Batch{Timestamp: rng.Int64N(1000)}
	if withTopics && rng.IntN(2) == 0 {
		b.Creator = rng.Uint64N(2)
		for i := range 1 + rng.IntN(5)/2 {
			p := part([]string{"default", "default", "a", "b", "c"}[rng.IntN(5)])
			p.Joined, p.Conditional, p.Refused = i > 0 && p.Key == record.Key{} && rng.IntN(2) == 0, rng.IntN(12) == 0, rng.IntN(12) == 0
			b.Parts, b.Count = append(b.Parts, p), b.Count+p.Count
		}
	} else {
		p := part("default")
		b.Count = p.Count
		b = withRequestID(withRecords(b, p.Records), p.Key)
	}
	if rng.IntN(2) == 0 {
		return b
	}
	id := byte(1 + rng.IntN(3))
	b.Producer = [16]byte{id}
	if n := len(sent[id]); n > 0 {
		last := sent[id][n-1]
		b.Epoch, b.FirstSeq = last.Epoch, last.FirstSeq+uint64(last.Count)
		switch rng.IntN(10) {
		case 0, 1:
			return sent[id][n-1-rng.IntN(min(n, record.Window+2))]
		case 2: // the same sequence, perhaps in the other layout
			b.FirstSeq = last.FirstSeq
			return b
		case 3:
			b.PrincipalHash = 1
			return b
		case 4:
			b.Epoch, b.FirstSeq = b.Epoch+1, 0
		}
	}
	sent[id] = append(sent[id], b)
	return b
}
