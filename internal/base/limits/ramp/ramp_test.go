package ramp_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/limits/ramp"
)

func TestTheLimitFollowsTheSpeed(t *testing.T) {
	s := ramp.Size{Min: 100, Max: 500, Target: time.Second}
	limitsAt := func(bytesPerSecond time.Duration) (limits []int) {
		for range 4 {
			limits = append(limits, s.Limit())
			s.Observe(s.Limit(), time.Duration(s.Limit())*time.Second/bytesPerSecond)
		}
		return limits
	}
	require.Equal(t, []int{100, 100, 100, 100}, limitsAt(50))
	require.Equal(t, []int{100, 200, 400, 500}, limitsAt(1e6))
	require.Equal(t, []int{500, 250, 250, 250}, limitsAt(250))
	s.Observe(1, 0)
	require.Equal(t, 250, s.Limit(), "a small, quick transfer says nothing")
	s.Reset()
	require.Equal(t, 100, s.Limit())
}
