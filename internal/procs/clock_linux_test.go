//go:build amd64 || arm64

package procs

import (
	"context"
	"fmt"
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
)

func TestTheClockRingsAfterCPUTime(t *testing.T) {
	clock, err := openClock()
	require.NoError(t, err)
	defer clock.close()
	for range 2 { // it rings again after a stop
		before := clock.used()
		rings, stop := clock.ringEvery(busySpan)
		for len(rings) == 0 {
			require.Less(t, clock.used()-before, 10*time.Second)
		}
		stop()
		require.GreaterOrEqual(t, clock.used()-before, busySpan/2)
	}
}

func TestAnIdleProcessGetsOneProcessorUntilPaceEnds(t *testing.T) {
	t.Setenv("GOMAXPROCS", "")
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(0))
	runtime.SetDefaultGOMAXPROCS()
	all := runtime.GOMAXPROCS(0)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var pacing sync.WaitGroup
	pacing.Go(func() { Pace(ctx) })
	testutil.Eventually(t, time.Minute, func() error {
		if n := runtime.GOMAXPROCS(0); n != 1 {
			return fmt.Errorf("the process has %d processors", n)
		}
		return nil
	})
	cancel()
	pacing.Wait()
	require.Equal(t, all, runtime.GOMAXPROCS(0))
}

func TestTheOperatorsProcessorsStay(t *testing.T) {
	t.Setenv("GOMAXPROCS", "4")
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	Pace(ctx)
	require.NoError(t, ctx.Err())
}
