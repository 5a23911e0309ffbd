package daemon

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestGCPercentFollowsLoadAndHeapSize(t *testing.T) {
	const mib = 1 << 20
	var pace gcPacer
	var total uint64
	after := func(allocated, live uint64) int {
		total += allocated
		return pace.percent(total, live)
	}
	require.Equal(t, 100, after(8*mib, 3*mib), "the program's start")
	require.Equal(t, 100, after(0, 3*mib), "idle")
	require.Equal(t, 100, after(mib/2, 3*mib))
	require.Equal(t, 400, after(mib, 0), "no collection yet")
	require.Equal(t, 400, after(200*mib, 3*mib))
	require.Equal(t, 250, after(200*mib, 6*mib))
	require.Equal(t, 100, after(200*mib, 12*mib))
	require.Equal(t, 100, after(200*mib, 1000*mib), "under a heavy load, GOGC is at least Go's default")
	for range gcLingerPeriods - 1 {
		require.Equal(t, 400, after(0, 3*mib), "a pause between two bursts")
	}
	require.Equal(t, 100, after(0, 3*mib), "idle again")
	require.Equal(t, 50, after(0, 30*mib), "large and idle")
	require.Equal(t, 25, after(2*mib, 1000*mib), "large, with a light load")
	require.Equal(t, 100, after(gcHeavyBytes, 1000*mib))
	for range gcLingerPeriods - 1 {
		require.Equal(t, 100, after(0, 1000*mib), "a pause between two bursts")
	}
	require.Equal(t, 25, after(0, 1000*mib))
}
