package jobs_test

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/wire/record"
)

// scatter changes ranges that often begin or end at the edge of a block.
func scatter(rng *rand.Rand, t *jobs.Table, n int) {
	offset := func() record.Offset { return record.Offset(rng.IntN(12)*1024 + []int{0, 1, 500, 1023}[rng.IntN(4)]) }
	for range n {
		a, b := offset(), offset()
		switch p := (jobs.Page{From: min(a, b), To: max(a, b) + 1}); rng.IntN(12) {
		case 0:
			t.Replace(p)
		case 1:
			p.Rows = []jobs.Job{{Offset: p.From, Link: p.To}}
			t.Replace(p)
		case 2:
			t.Truncate(p.To)
		default:
			m := record.Mark{Offset: a, Attempt: 1, Term: 1, Action: []record.Action{record.Lease, record.Delay, record.Done, record.Bury}[rng.IntN(4)]}
			m.Key, m.Time = rng.Uint64N(3), 5
			t.Apply(&m, &jobs.Rules{QueueConfig: record.QueueConfig{MaxOpen: 99}, Quota: jobs.Quota{Limit: 999}, End: 1 << 20, AnyOrder: true})
		}
	}
}

func TestOneDiffMakesTablesEqual(t *testing.T) {
	for seed := range uint64(3000) {
		rng, source := rand.New(rand.NewPCG(seed, 0)), jobs.New(0)
		scatter(rng, source, 20)
		target := source.Clone()
		scatter(rng, source, rng.IntN(4))
		scatter(rng, target, rng.IntN(4))
		next := source.Summary().Next
		for p := range source.Diff(target.Sums()) {
			require.NoError(t, p.Check(), "seed %d", seed)
			require.LessOrEqual(t, p.To, next)
			target.Truncate(next)
			target.Replace(p)
		}
		require.Equal(t, next, target.Summary().Next, "seed %d", seed)
		require.Equal(t, source.Page(0, next), target.Page(0, next), "seed %d", seed)
		require.Equal(t, source.Sums(), target.Sums(), "seed %d", seed)
	}
}

func TestADiffLeavesOutUnchangedJobs(t *testing.T) {
	const first = 1 << 40 // above a vast fresh range
	source := jobs.New(0)
	source.Schedule(first, first+20_000, 5)
	before := source.Sums()
	source.Replace(jobs.Page{From: first + 7000, To: first + 7001})
	pages := slices.Collect(source.Diff(before))
	require.Len(t, pages, 2)
	require.Len(t, pages[0].Rows, 1023)
	require.Empty(t, pages[1].Rows)
}
