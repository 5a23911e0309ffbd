package jobs_test

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/replica/state/row"
	"github.com/logd-io/logd/internal/wire/record"
)

func withSettled(letters ...record.Offset) *jobs.Table {
	t := jobs.New(0)
	t.Settle(letters...)
	return t
}

func TestOneDiffCopiesTheSettledLetters(t *testing.T) {
	edges := []record.Offset{0, 1, 7, 8, 1023, 1024, 1025, 2047, 9000, 1 << 50}
	for seed := range uint64(200) {
		rng := rand.New(rand.NewPCG(seed, 0))
		some := func() []record.Offset {
			return slices.DeleteFunc(slices.Clone(edges), func(record.Offset) bool { return rng.IntN(2) == 0 })
		}
		want := some()
		source, target := withSettled(want...), withSettled(some()...)
		scatter(rng, target, 5)
		frozen, before := target.Clone(), target.SettledSums()
		sums := target.Sums()
		maps.Copy(sums, before)
		require.Equal(t, slices.Collect(frozen.Diff(target.Sums())), slices.Collect(frozen.Diff(sums)), "the jobs ignore the sums of letters")

		for sent := range source.SettledDiff(sums) {
			var p jobs.Page
			require.NoError(t, row.Read(row.Append(nil, &sent, (*jobs.Page).Fields), &p, (*jobs.Page).Fields))
			require.NoError(t, p.Check())
			target.Replace(p)
		}
		for _, letter := range edges {
			require.Equal(t, slices.Contains(want, letter), target.IsSettled(letter), "seed %d, letter %d", seed, letter)
		}
		require.Empty(t, slices.Collect(source.SettledDiff(target.SettledSums())))
		require.Equal(t, source.Summary(), target.OnlySettled().Summary())
		require.Equal(t, before, frozen.SettledSums())
		frozen.DropSettled()
		target.DropSettled()
		require.Equal(t, frozen.Summary(), target.Summary())
	}
}

func TestAForgetDropsOnlyRowsThatItHasPassed(t *testing.T) {
	table := withSettled(3, 1030, 1040, 5000)
	forget := func(end record.Offset) (rows int) {
		table.Apply(&record.Mark{Action: record.Forget, JobChange: record.JobChange{End: end}}, &jobs.Rules{Budget: 1})
		return table.Summary().Rows
	}
	require.Equal(t, []int{3, 2, 2, 1, 0}, []int{forget(3), forget(4), forget(1040), forget(9000), forget(9000)})
}

func TestMalformedSettledLettersAreRefused(t *testing.T) {
	for name, b := range map[string]string{
		"a trailing zero": "\x22\x04\x12\x02\x01\x00",
		"a block twice":   "\x22\x00\x22\x00",
		"among jobs":      "\x10\x01\x22\x00",
		"too many bits":   "\x22\x84\x01\x12\x81\x01" + string(slices.Repeat([]byte{1}, 129)),
	} {
		var p jobs.Page
		require.NoError(t, row.Read([]byte(b), &p, (*jobs.Page).Fields), name)
		require.Error(t, p.Check(), name)
	}
}
