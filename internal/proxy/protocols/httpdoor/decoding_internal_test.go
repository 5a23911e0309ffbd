package httpdoor

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOnlyTextsWithManyItemsAreDecodedOneAtATime(t *testing.T) {
	for commas, waits := range map[int]bool{manyItems: false, manyItems + 1: true} {
		var d decodeBudget
		require.NoError(t, d.run(bytes.Repeat([]byte("1,"), commas), func() error {
			require.Equal(t, waits, !d.turn.TryLock(), commas)
			return nil
		}))
	}
}
