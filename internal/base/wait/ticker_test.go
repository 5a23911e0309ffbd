package wait_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/testutil"
)

func TestTickersFireTogetherWheneverTheyStart(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		start := time.Now() // a whole second
		time.Sleep(130 * time.Millisecond)
		fast := wait.NewTicker(250 * time.Millisecond)
		defer fast.Stop()
		time.Sleep(70 * time.Millisecond)
		slow := wait.NewTicker(time.Second)
		defer slow.Stop()
		for _, ms := range []time.Duration{250, 500, 750, 1000} {
			require.Equal(t, ms*time.Millisecond, (<-fast.C).Sub(start))
		}
		require.Equal(t, time.Second, (<-slow.C).Sub(start))
	})
}

func TestATickerDropsMissedTicksAndStops(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		start := time.Now()
		tick := wait.NewTicker(time.Second)
		time.Sleep(3500 * time.Millisecond)
		require.Equal(t, time.Second, (<-tick.C).Sub(start))
		require.Equal(t, 4*time.Second, (<-tick.C).Sub(start))
		tick.Stop()
		tick.Stop()
		time.Sleep(time.Minute)
		require.Empty(t, tick.C)
	})
}
