package raftnet

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestACommitWaitsOnlyWhileEntriesFollowClosely(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tr := &Transport{push: &pusher{readUntil: time.Now().Add(time.Hour)}}
		locked := func(f func(*pace)) {
			tr.push.mu.Lock()
			defer tr.push.mu.Unlock()
			f(&tr.push.pace)
		}
		// waiting returns how many of 100 commits wait, if an entry follows each after gap.
		waiting := func(isAwaited bool, gap time.Duration) (n int) {
			for range 100 {
				tr.Committed(isAwaited)
				locked(func(c *pace) { n += int(min(c.armed, 1)) })
				time.Sleep(gap)
				locked((*pace).overtaken)
			}
			return n
		}
		require.Equal(t, 100, waiting(true, announceAfter/2))
		require.Less(t, waiting(true, time.Second), 10)
		require.Equal(t, 100, waiting(false, time.Second))
		require.GreaterOrEqual(t, waiting(true, announceAfter/2), 100-eagerFor)

		tr.Committed(false)
		tr.Committed(true)
		locked(func(c *pace) { require.Equal(t, announceAfter, c.armed, "records do not wait behind marks") })
	})
}
