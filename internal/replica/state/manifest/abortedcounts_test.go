package manifest_test

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/wire/record"
)

func TestAbortedRecordsAreCountedAcrossBlocks(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	length := func() record.Offset { return record.Offset(rng.Uint64N(1 << rng.IntN(23))) } // often 0, and sometimes whole blocks
	var ranges []manifest.AbortedRange
	var all manifest.Aborted
	for topic := range uint64(3) {
		var next record.Offset
		for range 300 {
			from := next + length()
			next = from + 1 + length()
			r := manifest.AbortedRange{Range: manifest.Range{From: from, To: next}, Topic: topic, Index: 1}
			ranges = append(ranges, r)
			all = all.Change(nil, r)
		}
	}
	check := func(set manifest.Aborted, kept []manifest.AbortedRange) {
		near := func() record.Offset {
			r := ranges[rng.IntN(len(ranges))]
			return []record.Offset{r.From, r.From + 1, r.To - 1, r.To, r.From + length()}[rng.IntN(5)]
		}
		for range 3000 {
			topic, from, to := rng.Uint64N(4), near(), near()
			var count uint64
			passed := from
			for _, r := range kept {
				if r.Topic != topic {
					continue
				}
				if first, end := max(r.From, from), min(r.To, to); first < end {
					count += uint64(end - first)
				}
				if r.From <= passed && passed < r.To {
					passed = r.To
				}
			}
			require.Equal(t, count, set.Count(topic, from, to), "topic %d, [%d, %d)", topic, from, to)
			require.Equal(t, passed, set.Pass(topic, from), "topic %d, from %d", topic, from)
		}
	}
	isPurged := func(r manifest.AbortedRange) bool { return r.To%3 == 0 }
	kept := slices.DeleteFunc(slices.Clone(ranges), isPurged)
	purged := slices.DeleteFunc(slices.Clone(ranges), func(r manifest.AbortedRange) bool { return !isPurged(r) })
	check(all.Change(purged, kept[0]), kept)
	check(all, ranges)
	check(all.Change(ranges), nil)
}
