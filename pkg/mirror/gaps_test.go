package mirror

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTheGapOfAForcedPromotionIsMirroredBack(t *testing.T) {
	ctx, a, b := twoSites(t)
	a.produce("orders", 2)
	mirrorOnce(a, b, "orders")
	lost := newMirror(a, b)
	lost.source.configured = nil
	lost.leavesNoGap = false
	jumpTo := must(lost.Promote(ctx, "", true)).NextOffsetsFrom
	require.Equal(t, jumpTo, must(b.Topic("orders").Offsets(ctx)).Next)

	for range 2 { // first the gap alone, and then with a record after it
		status := mirrorOnce(b, a, "orders")
		require.Empty(t, status.Problems)
		require.Zero(t, status.LagRecords)
		require.NoError(t, checkEqual(b, a, "orders"))
		require.Equal(t, must(b.Topic("orders").Offsets(ctx)), must(a.Topic("orders").Offsets(ctx)))
		b.produce("orders", 1)
	}
}
