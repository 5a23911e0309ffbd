package blocking

import (
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestOnlyShortSyncsKeepTheOnlyProcessor(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	synctest.Test(t, func(t *testing.T) {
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
		time.Sleep(hurryTime - 1)
		require.False(t, p.canKeep())
		time.Sleep(1)
		require.True(t, p.canKeep())

		runtime.GOMAXPROCS(2)
		require.False(t, p.canKeep())
	})
}
