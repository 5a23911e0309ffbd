package retention_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/leader/retention"
	"github.com/logd-io/logd/internal/testutil"
)

func TestTheDeprecatedClocksCorrectALeaderThatIsBehind(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		voters := []string{"self", "b", "c"}
		now := time.Now()
		ahead := now.Add(time.Hour)
		var clocks retention.Clocks
		clocks.Note("b", ahead, now, now)
		require.False(t, clocks.IsInAgreement("self", voters, now))
		require.True(t, clocks.IsInAgreement("self", voters, ahead))
		require.Equal(t, []string{"b: 1h0m0s", "c: unknown"}, clocks.Differences("self", voters, now))

		majority, ok := clocks.MajorityTime("self", voters)
		require.True(t, ok)
		var stamper retention.Stamper
		require.Equal(t, now.UnixNano(), stamper.Correct(now.UnixNano()))
		stamper.Set(majority)
		require.Equal(t, ahead.UnixNano(), stamper.Correct(now.UnixNano()))

		time.Sleep(time.Minute) // the reading is stale now
		_, ok = clocks.MajorityTime("self", voters)
		require.False(t, ok)
		require.Equal(t, now.UnixNano(), stamper.Correct(now.UnixNano()))
	})
}
