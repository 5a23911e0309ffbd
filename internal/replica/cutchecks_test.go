package replica_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/leader/dispatch"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/manifest"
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

// requireAnnDeleted checks that a tombstone still hides the value of ann in partition 0, and that nothing is in doubt.
func (c keyedJobs) requireAnnDeleted() {
	c.t.Helper()
	first := c.topic("docs")
	page, err := c.leader().r.Topics().Keys.ReadNewestOfAll(first.ID, [][]byte{[]byte("ann"), []byte("bob")}, 1<<20)
	require.NoError(c.t, err)
	require.Zero(c.t, page.Records[0].Count)
	require.NotZero(c.t, page.Records[1].Count)
	require.Zero(c.t, first.Keys.Partition.DoubtfulBefore)
	require.Zero(c.t, first.Keys.TombstoneEnd, "Kafka would keep the value")
}

// makeUnique gives the topic a unique queue, with which the leader appends no tombstone again.
func (c keyedJobs) makeUnique() {
	for partition := range c.topic("docs").Config.PartitionCount() {
		_, err := c.leader().r.Consumers().Change(c.t.Context(), dispatch.Caller{}, queueIn(record.RowName("docs", partition)),
			dispatch.Change{Op: entry.Configure, QueueConfig: record.QueueConfig{Unique: true}, Fields: record.SetsUnique})
		require.NoError(c.t, err)
	}
}

// K4, K5
func TestRetentionAppendsANeededTombstoneAgain(t *testing.T) {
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
				require.EqualValues(t, 10, c.topic("docs:1").Keys.TombstoneEnd)
				c.requireAnnDeleted()
			})
		})
	}
}

func TestATrimAppendsOnlyTheNeededTombstonesAgain(t *testing.T) {
	t.Parallel()
	withKeyedJobs(t, record.TopicConfig{Partitions: 2}, func(t *testing.T, c keyedJobs) {
		c.put("docs", "ann", "1")
		c.put("docs", "bob", "1")
		c.put("docs:1", "ann", "")
		c.put("docs:1", "never written", "")
		const more = 2 * record.MaxParts
		for i := range more {
			c.put("docs", fmt.Sprint(i), "1")
			c.put("docs:1", fmt.Sprint(i), "")
		}
		require.NoError(t, c.leader().r.TrimTopic(t.Context(), "docs:1", 0, more+2))
		require.Equal(t, more+1, c.kept("docs:1"))
		c.requireAnnDeleted()
	})
}

// The write is in flight while the leader finds that it needs the tombstone.
func TestATombstoneThatIsAppendedAgainDeletesNoNewValue(t *testing.T) {
	t.Parallel()
	withKeyedJobs(t, record.TopicConfig{Partitions: 2}, func(t *testing.T, c keyedJobs) {
		c.put("docs", "ann", "1")
		c.put("docs:1", "ann", "")
		c.delayNextEntry()
		r := c.leader().r
		_, err := r.Submit(replica.Batch{Parts: []record.Part{writeIn("docs", "ann", "2")}, Count: 1, Timestamp: time.Now().UnixNano()})
		require.NoError(t, err)
		synctest.Wait()
		require.NoError(t, r.TrimTopic(t.Context(), "docs:1", 0, 1))
		page, err := r.Topics().Keys.ReadNewestOfAll(c.topic("docs").ID, [][]byte{[]byte("ann")}, 1<<20)
		require.NoError(t, err)
		require.EqualValues(t, 1, page.Records[0].Count, "a tombstone hides the new value")
		require.EqualValues(t, 1, page.Records[0].First)
	})
}

func TestNeededTombstonesThatExceedTheSizeDoNotCircleForever(t *testing.T) {
	t.Parallel()
	withKeyedJobs(t, record.TopicConfig{Partitions: 5, RetainSize: 4 << 10}, func(t *testing.T, c keyedJobs) {
		for i := range 8 {
			key := fmt.Sprintf("%01000d", i)
			c.put(record.RowName("docs", i%4), key, "1")
			c.put("docs:4", key, "")
		}
		time.Sleep(time.Minute)
		end := c.topic("docs:4").Next
		time.Sleep(time.Minute)
		require.Equal(t, end, c.topic("docs:4").Next)
		require.LessOrEqual(t, c.kept("docs:4"), 4)
	})
}

// Each trim alone leaves a tombstone, and both are checked before either is applied.
func TestATrimChecksAgainAfterAnotherHasOvertakenIt(t *testing.T) {
	t.Parallel()
	withKeyedJobs(t, record.TopicConfig{Partitions: 3}, func(t *testing.T, c keyedJobs) {
		c.put("docs", "ann", "1")
		c.put("docs", "bob", "1")
		c.put("docs:1", "ann", "")
		c.put("docs:2", "ann", "")
		c.makeUnique()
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

// K2. The reader has got the value of ann, and has a clean offset beyond her tombstone.
func TestATombstoneDoesNotExpireUnnoticedAfterATrimOfItsValue(t *testing.T) {
	t.Parallel()
	withKeyedJobs(t, record.TopicConfig{Partitions: 2, TombstoneAge: time.Minute}, func(t *testing.T, c keyedJobs) {
		c.put("docs", "ann", "1")
		c.put("docs:1", "ann", "")
		c.put("docs:1", "bob", "1")
		hidesAnn := func() bool {
			c.pack()
			time.Sleep(10 * time.Minute)
			return !slices.Equal(c.leader().storedOffsets("docs:1"), []record.Offset{1})
		}
		require.True(t, hidesAnn())
		clean := c.topic("docs:1").Keys.Clean
		require.EqualValues(t, 2, clean)

		r := c.leader().r
		require.NoError(t, r.TrimTopic(t.Context(), "docs", 0, 1))
		purge, err := r.Erase(t.Context(), "docs", manifest.Erase{})
		require.NoError(t, err)
		c.eventually(func() bool { return c.confirmsPurge(purge) }, "purged")
		require.False(t, hidesAnn())
		keys := c.topic("docs:1").Keys
		require.True(t, keys.HasPassed(0, clean))
	})
}

// K2, as above. All partitions share the floor of an age, so it needs no check.
func TestATombstoneDoesNotExpireUnnoticedAfterItsValueHas(t *testing.T) {
	t.Parallel()
	withSlowEntries(t, replica.Retain{}, func(t *testing.T, cluster slowCluster) {
		c := keyedJobs{cluster}
		c.create("docs", record.TopicConfig{Partitions: 2, Keys: record.KeysHistory, RetainAge: 20 * time.Minute, TombstoneAge: time.Minute})
		c.put("docs", "ann", "1")
		time.Sleep(15 * time.Minute)
		c.put("docs:1", "ann", "")
		c.put("docs:1", "bob", "1")
		c.pack()
		time.Sleep(4 * time.Minute)
		clean := c.topic("docs:1").Keys.Clean
		require.EqualValues(t, 2, clean)
		require.Equal(t, []record.Offset{0, 1}, c.leader().storedOffsets("docs:1"))

		time.Sleep(4 * time.Minute)
		require.NotZero(t, c.topic("docs").Floor)
		purge, err := c.leader().r.Erase(t.Context(), "docs", manifest.Erase{})
		require.NoError(t, err)
		c.eventually(func() bool { return c.confirmsPurge(purge) }, "purged")
		c.pack()
		time.Sleep(5 * time.Minute)
		require.Equal(t, []record.Offset{1}, c.leader().storedOffsets("docs:1"))
		keys := c.topic("docs:1").Keys
		require.True(t, keys.HasPassed(0, clean))
	})
}
