package testutil

import (
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// A goroutine that receives from an overdue ticker fires the ticker itself. On several CPUs this test
// crashes the race detector.
func TestManyGoroutinesFireTimersInABubble(t *testing.T) {
	const ticks = 300
	Bubble(t, func(t *testing.T) {
		began := time.Now()
		var wg sync.WaitGroup
		for range 400 {
			wg.Go(func() {
				ticker := time.NewTicker(time.Millisecond)
				defer ticker.Stop()
				for range ticks {
					time.Sleep(2 * time.Millisecond)
					<-ticker.C
				}
			})
		}
		wg.Wait()
		require.Equal(t, ticks*2*time.Millisecond, time.Since(began))
	})
}

func TestTheLastHolderRestoresTheCPUs(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(3))
	var limit cpuLimit
	first, second := limit.hold(), limit.hold()
	first()
	require.Equal(t, 1, runtime.GOMAXPROCS(0))
	second()
	require.Equal(t, 3, runtime.GOMAXPROCS(0))
}
