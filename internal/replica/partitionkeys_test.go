package replica_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/wire/record"
)

// K4
func TestATombstoneStaysOnlyWhileItHidesARecordOfAnotherPartition(t *testing.T) {
	t.Parallel()
	withSlowEntries(t, replica.Retain{}, func(t *testing.T, c slowCluster) {
		c.create("users", record.TopicConfig{Keys: record.KeysNewest, TombstoneAge: time.Second, Partitions: 3})
		write := func(parts ...record.Part) {
			for _, p := range parts {
				_, err := c.appendGroup(p)
				require.NoError(t, err)
			}
			c.compactNow("")
			time.Sleep(15 * time.Second)
		}
		deletion := keyedPart("users:2", "ann", "", nil)
		write(keyedPart("users:1", "ann", "old", nil), deletion, deletion, keyedPart("users:2", "bob", "", nil), keyedPart("users:2", "eve", "1", nil))
		require.Equal(t, []record.Offset{0}, c.leader().storedOffsets("users:1"))
		require.Equal(t, []record.Offset{1, 3}, c.leader().storedOffsets("users:2"))

		passedAt := c.topic("users:2").Keys.PassedAt
		time.Sleep(15 * time.Second)
		require.Equal(t, passedAt, c.topic("users:2").Keys.PassedAt, "no pass runs while nothing changes")

		write(keyedPart("users:1", "ann", "new", nil))
		require.Equal(t, []record.Offset{3}, c.leader().storedOffsets("users:2"))
	})
}
