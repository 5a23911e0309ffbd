package replica_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/logd-io/logd/internal/wire/record"
)

// requireOnlyAnnRevived checks the doubts about partition 0, which has the values of ann and bob.
func (c keyedJobs) requireOnlyAnnRevived() {
	c.t.Helper()
	doubtful, err := c.leader().r.Topics().Keys.DoubtfulBefore(c.topic("docs"))
	require.NoError(c.t, err)
	require.EqualValues(c.t, 1, doubtful)
	require.EqualValues(c.t, 1, c.topic("docs").Keys.Partition.RevivedBefore)
}

// K4, K5
func TestRetentionChecksTheKeysOfItsCuts(t *testing.T) {
	t.Parallel()
	for name, config := range map[string]record.TopicConfig{
		"size":            {Partitions: 2, RetainSize: 4 << 10},
		"keep_unfinished": {Partitions: 2, RetainAge: time.Minute, RetainSize: 1 << 30, KeepUnfinished: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withKeyedJobs(t, config, func(t *testing.T, c keyedJobs) {
				c.put("docs", "ann", "1")
				c.put("docs", "bob", "1")
				c.put("docs:1", "ann", "")
				for range 8 {
					c.put("docs:1", "cy", strings.Repeat("x", 2<<10))
					require.NoError(t, c.commit(groupWith(c.lease("docs:1"), keyedPart("out", "k", "v", nil)))[0].Err)
				}
				time.Sleep(5 * time.Minute)
				c.requireOnlyAnnRevived()
			})
		})
	}
}

// Each trim alone leaves a tombstone, and both are checked before either is applied.
func TestATrimChecksAgainAfterAnotherHasOvertakenIt(t *testing.T) {
	t.Parallel()
	withKeyedJobs(t, record.TopicConfig{Partitions: 3}, func(t *testing.T, c keyedJobs) {
		c.put("docs", "ann", "1")
		c.put("docs", "bob", "1")
		c.put("docs:1", "ann", "")
		c.put("docs:2", "ann", "")
		c.delayNextEntry()
		var trims errgroup.Group
		leader := c.leader().r
		for _, partition := range []string{"docs:1", "docs:2"} {
			trims.Go(func() error { return leader.TrimTopic(t.Context(), partition, 0, 1) })
			synctest.Wait()
		}
		require.NoError(t, trims.Wait())
		c.requireOnlyAnnRevived()
	})
}
