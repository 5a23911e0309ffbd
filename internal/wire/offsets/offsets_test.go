package offsets

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestParsedOffsetsAreExactlyThoseNamed(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for range 500 {
		want, items := map[uint64]bool{}, []string{}
		for range 1 + rng.IntN(6) {
			first, more := rng.Uint64N(30), rng.Uint64N(4)
			items = append(items, fmt.Sprintf("%d-%d", first, first+more))
			for i := range more + 1 {
				want[first+i] = true
			}
		}
		got, err := Parse(strings.Join(items, ", "))
		require.NoError(t, err)
		require.EqualValues(t, len(want), got.Count(), items)
		for offset := range uint64(40) {
			require.Equal(t, want[offset], got.Has(offset), items)
			require.Equal(t, want[offset] && offset < 15, got.Below(15).Has(offset), items)
		}
	}
	for _, text := range []string{"", "1,", "-1", "1-", "2-1", "1-2-3", "0x10", "1 2", "18446744073709551615"} {
		_, err := Parse(text)
		require.Error(t, err, text)
	}
}

func FuzzParse(f *testing.F) {
	f.Add("17,3, 20-29,30")
	f.Fuzz(func(t *testing.T, text string) {
		if parsed, err := Parse(text); err == nil {
			again, err := Parse(parsed.String())
			require.NoError(t, err)
			require.Equal(t, parsed, again)
		}
	})
}
