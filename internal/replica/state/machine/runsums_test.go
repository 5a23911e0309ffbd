package machine

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/wire/record"
)

func TestRememberedRunsGiveTheSameSum(t *testing.T) {
	s, rng := newTopics(), rand.New(rand.NewPCG(1, 2))
	for i := range record.Position(3 * rehashedRuns) {
		s.packs.Runs = append(s.packs.Runs, manifest.Run{From: i, To: i + 1, Packs: make([]manifest.File, 1)})
	}
	plain, rows := newListSection(0, "", &s.packs.Runs, (*manifest.Run).Fields).rows, s.runSection(0).rows
	for range 20 {
		at := rng.IntN(len(s.packs.Runs) - 4)
		s.packs.Runs = slices.Concat(s.packs.Runs[:at], s.packs.Runs[at+rng.IntN(3):])
		s.packs.Runs[at].Packs = []manifest.File{{Size: rng.Int64()}}
		require.Equal(t, plain.Sum(), rows.Sum())
	}
	s.packs.Runs[7].Packs[0].Size ^= 1
	require.Contains(t, []uint64{rows.Sum(), rows.Sum(), rows.Sum()}, plain.Sum(), "a flipped bit shows")
}
