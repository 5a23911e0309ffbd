package packer

import (
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/testutil"
)

func TestTheAllowedRateFallsSmoothlyAndNeverToZero(t *testing.T) {
	const packing, space = 100 << 20, 10 << 30
	require.Zero(t, allowedRate(packing, space/2, space/2), "there is no limit yet")
	require.Zero(t, allowedRate(packing, 0, -1), "a full disk without a backlog is not packing's fault")
	last := allowedRate(packing, space*51/100, space*49/100)
	require.Greater(t, last, int64(20*packing))
	for percent := int64(52); percent <= 110; percent++ {
		rate := allowedRate(packing, space*percent/100, space*(100-percent)/100)
		require.LessOrEqual(t, rate, last)
		require.Greater(t, rate, last/3)
		last = rate
	}
	require.EqualValues(t, packing/4, last)
	require.Greater(t, allowedRate(packing, 4<<40, 1<<40), int64(3<<30), "a migration on a large disk slows nobody")
}

func TestDelaysKeepTheRateAndStayShort(t *testing.T) {
	var th throttle
	began := time.Now()
	require.Zero(t, th.delay(1<<30, began))
	th.rate.Store(1 << 20)
	now := began
	for range 1024 {
		now = now.Add(th.delay(10<<10, now))
	}
	require.InDelta(t, 10, now.Sub(began).Seconds(), 0.05)
	for range 100 {
		require.LessOrEqual(t, th.delay(16<<20, now), maxDelay)
	}
	require.Zero(t, th.delay(1, now.Add(2*maxDelay)), "a crowd leaves no lasting debt")
}

func TestTheThrottleEndsIfNoFlushFinishes(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		p := New(Config{Catalog: new(catalog.Catalog), Metrics: NewMetrics(nil)})
		p.setRate(1)
		p.throttle.progress.Store(&progress{flushedAt: time.Now().Add(-flushPatience)})
		p.throttle.flushed <- struct{}{}
		go p.runThrottle(t.Context())
		time.Sleep(tickInterval)
		require.False(t, p.IsThrottling())
	})
}

func TestATaskGivesWayUnlessItIsUrgent(t *testing.T) {
	for _, c := range []struct {
		isUrgent bool
		growth   uint64
		cores    int
		pause    time.Duration
	}{{false, 1, 1, pauseSlice}, {false, 0, 1, 0}, {true, 1, 0, 0}} {
		testutil.Bubble(t, func(t *testing.T) {
			p := pacer{isUrgent: func() bool { return c.isUrgent }, applied: func() uint64 { return c.growth }}
			began := time.Now()
			p.pause(t.Context())
			require.Equal(t, c.pause, time.Since(began))
			if c.isUrgent {
				c.cores = runtime.GOMAXPROCS(0)
			}
			require.Equal(t, c.cores, p.cores())
		})
	}
}
