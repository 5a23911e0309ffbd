package replica_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/wire/record"
)

// writePacked writes values to one key, of which "" is a tombstone, and packs them without forcing a pass.
func (c slowCluster) writePacked(values ...string) {
	for _, value := range values {
		_, err := c.appendGroup(keyedPart("users", "ann", value, nil))
		require.NoError(c.t, err)
	}
	c.compactNow("")
}

func TestCompactionSparesRecordsWithinTheLag(t *testing.T) {
	t.Parallel()
	withSlowEntries(t, replica.Retain{}, func(t *testing.T, c slowCluster) {
		c.create("users", record.TopicConfig{Keys: record.KeysNewest, TombstoneAge: time.Second, CompactionLag: time.Minute})
		c.writePacked("1", "2")
		time.Sleep(40 * time.Second)
		require.Equal(t, []record.Offset{0, 1}, c.leader().storedOffsets("users"))
		c.writePacked("3", "")
		time.Sleep(30 * time.Second)
		passedAt := c.topic("users").Keys.PassedAt
		time.Sleep(20 * time.Second)
		require.Equal(t, []record.Offset{1, 2, 3}, c.leader().storedOffsets("users"))
		require.Equal(t, passedAt, c.topic("users").Keys.PassedAt, "no pass runs while no record comes of age")
		time.Sleep(30 * time.Second)
		require.Equal(t, []record.Offset{3}, c.leader().storedOffsets("users"), "the last record stays")
	})
}

// I36: the leader builds the swap while the change is in flight.
func TestALagInFlightKeepsReplacedRecords(t *testing.T) {
	t.Parallel()
	withSlowEntries(t, replica.Retain{}, func(t *testing.T, c slowCluster) {
		c.create("users", record.TopicConfig{Keys: record.KeysNewest, TombstoneAge: time.Second, CompactionLag: oldAge})
		written := time.Now()
		c.writePacked("1", "2")
		time.Sleep(time.Until(written.Add(oldAge - time.Second)))
		c.delayNextEntry()
		require.NoError(t, c.leader().r.UpdateTopic(t.Context(), "users", record.TopicConfig{CompactionLag: raisedAge}, record.SetsCompactionLag))
		time.Sleep(oldAge)
		require.Equal(t, []record.Offset{0, 1}, c.leader().storedOffsets("users"))
		time.Sleep(raisedAge)
		require.Equal(t, []record.Offset{1}, c.leader().storedOffsets("users"))
	})
}

func TestARaisedLagKeepsAgingTombstones(t *testing.T) {
	t.Parallel()
	withSlowEntries(t, replica.Retain{}, func(t *testing.T, c slowCluster) {
		c.create("users", record.TopicConfig{Keys: record.KeysNewest, TombstoneAge: oldAge})
		c.writePacked("1", "", "2")
		c.eventually(func() bool { return c.topic("users").Keys.Aging > 0 }, "compacted")
		require.NoError(t, c.leader().r.UpdateTopic(t.Context(), "users", record.TopicConfig{CompactionLag: raisedAge}, record.SetsCompactionLag))
		time.Sleep(2 * oldAge)
		require.Equal(t, []record.Offset{1, 2}, c.leader().storedOffsets("users"))
		time.Sleep(2 * oldAge)
		require.Equal(t, []record.Offset{2}, c.leader().storedOffsets("users"))
	})
}
