package replica_test

import (
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/wire/record"
)

// userLag is the compaction lag of these tests. It is far longer than they wait for a purge.
const userLag = 4 * time.Minute

func inNewestFormat(c *replica.Config) {
	packsOnRequest(c)
	c.FirstFormat = replica.Format
}

// writeVersions appends values for a key of the topic users. "" is a tombstone.
func (c sizedCluster) writeVersions(key string, values ...string) {
	for _, value := range values {
		_, err := c.appendGroup(keyedPart("users", key, value, nil))
		require.NoError(c.t, err)
	}
}

func (c sizedCluster) beginErasure(from, to record.Offset) (purge uint64) {
	purge, err := c.leader().r.Erase(c.t.Context(), "users", manifest.Erase{Ranges: []manifest.Range{{From: from, To: to}}})
	require.NoError(c.t, err)
	return purge
}

// awaitPurge fails if a node has one of the texts afterwards, or if the purge waits for the lag.
func (c sizedCluster) awaitPurge(purge uint64, texts ...string) {
	c.t.Helper()
	began := time.Now()
	c.eventually(func() bool { return c.confirmsPurge(purge, texts...) }, "purged")
	require.Less(c.t, time.Since(began), userLag/4)
}

func (c sizedCluster) requireStored(want ...record.Offset) {
	c.t.Helper()
	for _, n := range c.up() {
		require.Equal(c.t, want, n.storedOffsets("users"), n.id)
	}
}

func (c sizedCluster) setLag(lag time.Duration) {
	require.NoError(c.t, c.leader().r.UpdateTopic(c.t.Context(), "users", record.TopicConfig{CompactionLag: lag}, record.SetsCompactionLag))
}

func TestAnErasureSparesTheVersionsWithinTheLag(t *testing.T) {
	t.Parallel()
	for _, mode := range []record.KeyMode{record.KeysNewest, record.KeysHistory} {
		for _, losesLeader := range []bool{false, true} {
			t.Run(fmt.Sprint(mode, "/", losesLeader), func(t *testing.T) {
				withSizes(t, 3, inNewestFormat, func(t *testing.T, c sizedCluster) {
					c.create("users", record.TopicConfig{Keys: mode, TombstoneAge: time.Second, CompactionLag: userLag})
					c.writeVersions("ann", "<secret>")
					c.writeVersions("bob", "1", "2", "")
					c.writeVersions("ann", "")
					c.beginErasure(4, 5) // as the client does, or the last record would stay
					purge := c.beginErasure(0, 1)
					if losesLeader {
						old := c.leader()
						old.losePower(1)
						old.start()
					}
					c.awaitPurge(purge, "<secret>")
					time.Sleep(userLag / 2)
					c.requireStored(0, 1, 2, 3, 4)
					time.Sleep(userLag)
					c.requireStored()
				})
			})
		}
	}
}

func TestCompactingNowReachesExactlyTheRecordsBeyondTheLag(t *testing.T) {
	t.Parallel()
	withSizes(t, 1, inNewestFormat, func(t *testing.T, c sizedCluster) {
		c.create("users", record.TopicConfig{Keys: record.KeysNewest, CompactionLag: userLag})
		began := time.Now()
		for _, value := range []string{"1", "2", "3", "4"} {
			c.writeVersions("bob", value)
			time.Sleep(10 * time.Second)
		}
		c.compactNow("users")
		c.requireStored(0, 1, 2, 3)

		// Ordinary passes are 30 s apart, and wait until the topic has doubled.
		time.Sleep(time.Until(began.Add(userLag + 12*time.Second)))
		c.compactNow("users")
		c.requireStored(1, 2, 3)

		time.Sleep(time.Until(began.Add(userLag + 22*time.Second)))
		c.compactNow("")
		c.requireStored(1, 2, 3) // the purge of another topic awaits no pass of this one
		c.compactNow("users")
		c.requireStored(2, 3)
	})
}

func TestAPurgeEndsIfTheLagRisesBeforeItsPass(t *testing.T) {
	t.Parallel()
	var isDisputed atomic.Bool
	withSizes(t, 1, func(c *replica.Config) {
		inNewestFormat(c)
		c.OutdatedTopics = func() map[string]record.TopicConfig {
			if isDisputed.Load() {
				return map[string]record.TopicConfig{"users": keepsHistory}
			}
			return nil
		}
		c.DisputesLag = func(string, record.TopicConfig) bool { return isDisputed.Load() }
	}, func(t *testing.T, c sizedCluster) {
		c.create("users", keepsHistory)
		isDisputed.Store(true) // as if a topic block had a lag that the topic has yet to get
		c.writeVersions("ann", "<secret>")
		c.writeVersions("bob", "1", "")
		purge := c.beginErasure(0, 1)
		time.Sleep(10 * time.Second)
		c.requireStored(0, 1, 2)
		pending, err := c.leader().r.Unpurged(t.Context(), purge)
		require.NoError(t, err)
		require.Contains(t, pending[c.leader().id], "until the voters agree")

		c.setLag(userLag)
		isDisputed.Store(false)
		c.awaitPurge(purge, "<secret>")
		c.requireStored(0, 1, 2)
	})
}

// A pass commits one run at a time. When the lag rises, the remaining runs keep their records.
func TestALagThatRisesDuringThePassOfAnErasure(t *testing.T) {
	t.Parallel()
	const runs = 4
	withSlowEntries(t, replica.Retain{}, func(t *testing.T, c slowCluster) {
		c.create("users", record.TopicConfig{Keys: record.KeysHistory})
		c.writeVersions("ann", "<secret>")
		for range runs {
			c.writeVersions("bob", "1")
			c.pack()
		}
		c.writeVersions("bob", "")
		purge := c.beginErasure(0, 1)
		c.eventually(func() bool {
			c.delay.Store(int64(100 * time.Millisecond)) // otherwise the whole pass takes no virtual time
			return c.topic("users").Keys.Through > 0
		}, "compacting")
		c.setLag(userLag)
		left := c.leader().storedOffsets("users")
		require.Contains(t, left, record.Offset(runs), "the pass has yet to reach the last run")
		c.awaitPurge(purge, "<secret>")
		c.requireStored(left...)

		time.Sleep(userLag)
		c.compactNow("users")
		c.requireStored(0, runs+1)
	})
}

func TestAnErasureSparesTheVersionsInTheBucket(t *testing.T) {
	t.Parallel()
	withHistory(t, 1, nil, func(t *testing.T, b *bucketCluster) {
		c := sizedCluster{b.cluster, b.random}
		c.create("users", record.TopicConfig{Keys: record.KeysNewest, CompactionLag: time.Hour})
		c.writeVersions("bob", "1", "2")
		time.Sleep(time.Hour - time.Minute)
		c.writeVersions("ann", "<secret>")
		c.writeVersions("bob", "3", "4")
		c.pack()
		packs := c.leader().r.Topics().View().Runs
		b.grow()
		b.until("evicted", func() bool {
			return !slices.ContainsFunc(packs, func(r manifest.Run) bool { return slices.ContainsFunc(r.Packs, c.leader().r.Topics().Packs.Has) })
		})
		time.Sleep(time.Minute)

		purge := c.beginErasure(2, 3)
		b.until("purged", func() bool { return c.confirmsPurge(purge, "<secret>") })
		require.False(t, hasInBucket(t, b.store, "<secret>"))
		b.until("compacted", func() bool { return c.topic("users").Keys.Clean == 2 })
		c.requireStored(1, 2, 3, 4)
	})
}
