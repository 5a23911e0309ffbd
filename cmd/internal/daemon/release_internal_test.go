package daemon

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOnlyAQuietServerReleasesMemory(t *testing.T) {
	const mib = 1 << 20
	var pace releasePacer
	var total uint64
	after := func(allocated, live uint64) bool {
		total += allocated
		return pace.isDue(total, live)
	}
	require.True(t, after(8*mib, 3*mib), "the garbage of the program's start")
	require.False(t, after(releaseBytes/2, 3*mib))
	require.True(t, after(releaseBytes/2, 3*mib), "garbage adds up")
	require.False(t, after(mib, 100*mib), "a large heap is expensive to collect")
	for range 10 {
		require.False(t, after(releaseMinQuietBytes, 3*mib), "under load")
	}
	for range releaseRepeats {
		require.True(t, after(0, 1000*mib), "after the load")
	}
	require.False(t, after(0, 3*mib))
	require.True(t, after(6*mib, 25*mib), "the heartbeats of many idle connections")
	require.False(t, after(releaseMaxQuietBytes, 100*mib), "a load, however large the heap is")
}
