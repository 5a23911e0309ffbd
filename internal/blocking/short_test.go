package blocking

import (
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
)

func TestOnlyShortSyncsKeepTheOnlyProcessor(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	testutil.Bubble(t, func(t *testing.T) {
		p := newSyncPolicy()
		canKeepAfter := func(n int, took time.Duration) bool {
			for range n {
				p.note(took)
			}
			return p.canKeep()
		}
		require.False(t, p.canKeep(), "the disk is not known yet")
		require.False(t, canKeepAfter(100, 2*shortSync))
		require.True(t, canKeepAfter(100, shortSync/4))
		require.True(t, canKeepAfter(1, 2*shortSync), "a single late sync")
		require.False(t, canKeepAfter(1, 10*shortSync), "a stall")
		require.True(t, canKeepAfter(20, shortSync/4))

		p.hurry()
		time.Sleep(hurryTime - time.Nanosecond)
		require.False(t, p.canKeep())
		time.Sleep(time.Nanosecond)
		require.True(t, p.canKeep())
	})
}

func TestNoSyncKeepsOneOfSeveralProcessors(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(2))
	p := newSyncPolicy()
	p.average.Store(0)
	require.False(t, p.canKeep())
}
