package raftnet

import (
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
)

func TestACommitWaitsOnlyWhileEntriesFollowClosely(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		// The follower never learns the commit index, since a closed transport sends nothing.
		tr := New(Options{Commit: func() uint64 { return 1 }, Logger: hclog.NewNullLogger()})
		require.NoError(t, tr.Close())
		tr.push.followers["f"] = &follower{id: "f", end: 1, hasReaders: true}
		locked := func(f func(*pace)) {
			tr.push.mu.Lock()
			defer tr.push.mu.Unlock()
			f(&tr.push.pace)
		}
		// waiting makes 100 commits, each followed by an entry after the given gap. It returns how many of them delay
		// their announcement.
		countDelayed := func(awaited int, gap time.Duration) (n int) {
			for range 100 {
				tr.Committed(awaited)
				locked(func(c *pace) { n += int(min(c.armed, 1)) })
				time.Sleep(gap)
				locked((*pace).cancelWait)
			}
			return n
		}
		require.Equal(t, 100, countDelayed(1, announceDelay/2))
		require.Equal(t, 100, countDelayed(largeCommitRecords, 2*announceDelay))
		require.Less(t, countDelayed(largeCommitRecords, time.Second), 10)
		require.Less(t, countDelayed(1, 2*announceDelay), 10)
		require.LessOrEqual(t, countDelayed(1, 3*announceDelay), 1, "a quiet leader does not try waiting again")
		require.Equal(t, 100, countDelayed(0, time.Second))
		require.GreaterOrEqual(t, countDelayed(1, announceDelay/2), 100-eagerCommits)

		tr.Committed(0)
		tr.Committed(1)
		locked(func(c *pace) {
			require.Equal(t, announceDelay, c.armed, "a commit that readers await shortens the running delay")
		})
	})
}
