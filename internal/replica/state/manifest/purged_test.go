package manifest

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/wire/record"
)

func TestPurgedErasuresHideWhatTheirErasuresHid(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	original := record.Batch{Count: 50}
	for range original.Count {
		original.Records = record.AppendToBatch(original.Records, []byte("\x0a\x01v\x2a\x01k"))
	}
	for range 100 {
		purged, want := new(PurgedErasures), original
		for range 12 {
			from := record.Offset(random.IntN(45))
			x := Erasures{{Range: Range{from, from + 1 + record.Offset(random.IntN(9))}, Topic: random.Uint64N(3), KeepsKeys: random.IntN(2) == 0}}
			x.Hide(1, &want)
			purged = purged.With(x)
			got := original
			purged.Hide(1, &got)
			require.Equal(t, want, got)
		}
	}
}

func TestPurgedErasuresAreBounded(t *testing.T) {
	var many Erasures
	for i := range record.Offset(MaxErasures) {
		many = append(many, Erasure{Range: Range{2 * i, 2*i + 1}})
	}
	full := new(PurgedErasures).With(many)
	require.Same(t, full, full.With(Erasures{{Range: Range{0, 1}, Topic: 1}}))
}
