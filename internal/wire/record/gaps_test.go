package record

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestGapsAgreeWithAListOfOffsets(t *testing.T) {
	const end = 24
	random := rand.New(rand.NewPCG(1, 2))
	for range 200 {
		var gs Gaps
		var kept []Offset
		for o := range Offset(end) {
			switch n := len(gs) - 1; {
			case random.IntN(2) == 0:
				kept = append(kept, o)
			case n >= 0 && gs[n].To == o:
				gs[n].To++
			default:
				gs = append(gs, Gap{o, o + 1})
			}
		}
		require.NoError(t, gs.Check(end))
		require.Equal(t, gs, GapsOf(gs.Bounds()))
		from, to := Offset(random.IntN(end)), Offset(random.IntN(end+1))
		first, isKept := slices.BinarySearch(kept, from)
		next, _ := slices.BinarySearch(kept, to)
		require.Equal(t, !isKept, gs.Has(from))
		require.Equal(t, append(kept, end)[first], gs.Pass(from))
		require.EqualValues(t, max(next-first, 0), gs.Count(from, to))
		require.Equal(t, gs.Count(from, to), gs.Within(from, to).Count(from, to))
		for n := 1; n <= next; n++ {
			require.Equal(t, kept[next-n], gs.Back(to, uint64(n)), "%v: %d before %d", gs, n, to)
		}
		require.Zero(t, gs.Back(to, uint64(next+1)))
	}
	for _, wrong := range []Gaps{{{3, 3}}, {{1, 3}, {3, 5}}, {{4, 6}, {1, 2}}, {{1, end + 1}}} {
		require.Error(t, wrong.Check(end))
	}
}

func TestALaterJumpPassesAllThatFollowedAnEarlierOne(t *testing.T) {
	noon := time.Date(2030, 1, 1, 12, 0, 0, 0, time.UTC)
	for _, backupEnds := range [][2]Offset{{100, 100}, {100, 5000}, {5000, 100}, {1 << 60, 1 << 60}} {
		first := AfterJump(backupEnds[0], JumpTarget(noon))
		second := AfterJump(backupEnds[1], JumpTarget(noon.Add(time.Second)))
		require.Greater(t, first, backupEnds[0])
		require.GreaterOrEqual(t, second, first+jumpRate)
	}
	require.Less(t, JumpTarget(time.Date(2096, 1, 1, 0, 0, 0, 0, time.UTC)), Offset(1<<53))
	require.NotZero(t, JumpTarget(time.Unix(0, 0)))
}
