package procs

import (
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestLongWaitsForAProcessorAreCounted(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	longWaits := newWaitCounter()
	before := longWaits()
	var crowd sync.WaitGroup
	for range 400 { // the last 300 wait for at least longWait
		crowd.Go(func() {
			for begun := time.Now(); time.Since(begun) < longWait/100; {
				continue
			}
		})
	}
	crowd.Wait()
	require.Greater(t, longWaits(), before)
}
