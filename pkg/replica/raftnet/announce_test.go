package raftnet

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
)

func TestACommitWaitsOnlyWhileEntriesFollowClosely(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		tr := &Transport{push: &pusher{readUntil: time.Now().Add(time.Hour)}}
		locked := func(f func(*pace)) {
			tr.push.mu.Lock()
			defer tr.push.mu.Unlock()
			f(&tr.push.pace)
		}
		// waiting makes 100 commits, each followed by an entry after the given gap. It returns how many of them delay
		// their announcement.
		waiting := func(news int, gap time.Duration) (n int) {
			for range 100 {
				tr.Committed(news)
				locked(func(c *pace) { n += int(min(c.armed, 1)) })
				time.Sleep(gap)
				locked((*pace).overtaken)
			}
			return n
		}
		require.Equal(t, 100, waiting(1, announceAfter/2))
		require.Equal(t, 100, waiting(crowdRecords, 2*announceAfter))
		require.Less(t, waiting(crowdRecords, time.Second), 10)
		require.Less(t, waiting(1, 2*announceAfter), 10)
		require.LessOrEqual(t, waiting(1, 3*announceAfter), 1, "a quiet leader does not try waiting again")
		require.Equal(t, 100, waiting(0, time.Second))
		require.GreaterOrEqual(t, waiting(1, announceAfter/2), 100-eagerFor)

		tr.Committed(0)
		tr.Committed(1)
		locked(func(c *pace) { require.Equal(t, announceAfter, c.armed, "records do not wait behind marks") })
	})
}
