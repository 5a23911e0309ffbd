package wait_test

import (
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/wait"
)

func TestBackoffDoublesUpToItsLimitUntilItIsReset(t *testing.T) {
	b := wait.ServiceBackoff()
	for range 2 {
		for _, ms := range []int{500, 1000, 2000, 4000, 8000, 16000, 30000, 30000} {
			limit, pause := time.Duration(ms)*time.Millisecond, b.Next()
			require.GreaterOrEqual(t, pause, limit/2)
			require.Less(t, pause, limit)
		}
		b.Reset()
	}
}

func TestBackoffWithoutJitterIsExact(t *testing.T) {
	b := wait.Backoff{Min: 3, Max: 20}
	for _, want := range []time.Duration{3, 6, 12, 20, 20} {
		require.Equal(t, want, b.Next())
	}
}

func TestDoubledNeverOverflows(t *testing.T) {
	for _, tt := range []struct {
		d           time.Duration
		n           int
		limit, want time.Duration
	}{
		{5, -1, 100, 5},
		{5, 4, 81, 80},
		{5, 4, 79, 79},
		{200, 0, 100, 100},
		{-5, 62, 100, 0},
		{time.Hour, 40, math.MaxInt64, math.MaxInt64},
		{1, math.MaxInt, time.Hour, time.Hour},
	} {
		require.Equal(t, tt.want, wait.Doubled(tt.d, tt.n, tt.limit), "%+v", tt)
	}
}
