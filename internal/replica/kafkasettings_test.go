package replica_test

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/kafkaconf"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/wire/record"
)

// createWithPairs creates a topic as a Kafka client does. Each pair is name=value.
func (c sizedCluster) createWithPairs(name string, partitions uint32, pairs ...string) {
	var edits []kafkaconf.Edit
	for _, pair := range pairs {
		name, value, _ := strings.Cut(pair, "=")
		edits = append(edits, kafkaconf.Edit{Name: name, Value: value})
	}
	topic, err := kafkaconf.Topic{}.Alter(edits)
	require.NoError(c.t, err)
	topic.Config.Partitions = record.PartitionsField(partitions)
	require.NoError(c.t, c.leader().r.ChangeKafkaTopic(c.t.Context(), entry.TopicChange{Op: entry.Create, Name: name, Config: topic.Config, KafkaSettings: topic.Pairs}))
}

// putLarge appends records of 512 KiB, of which that many bytes do not compress.
func (c sizedCluster) putLarge(partition, key string, count, noise int) {
	for range count {
		value := make([]byte, 512<<10)
		_, _ = c.noise.Read(value[:noise])
		_, err := c.appendGroup(writeIn(partition, key, string(value)))
		require.NoError(c.t, err)
	}
}

func withKafkaSettings(t *testing.T, test func(*testing.T, sizedCluster)) {
	t.Parallel()
	withSizes(t, 1, func(c *replica.Config) { c.SegmentBytes, c.FlushAge = 64<<20, time.Hour }, test)
}

// The limit is 17 MiB, since it has room for the largest batch.
func TestRetentionBytesCountsPackedRecords(t *testing.T) {
	withKafkaSettings(t, func(t *testing.T, c sizedCluster) {
		// With this age, the packer would not flush by itself.
		c.createWithPairs("logs", 2, "retention.bytes=1048576", "retention.ms=1800000")
		c.putLarge("logs:1", "k", 40, 1<<10)
		require.Equal(t, 40, c.kept("logs:1"))
		require.NoError(t, c.leader().r.UpdateTopic(t.Context(), "logs", record.TopicConfig{RetainSize: 18 << 20}, record.SetsRetainSize))
		require.Equal(t, 40, c.kept("logs:1"), "a higher size deletes nothing")

		c.putLarge("logs:1", "k", 40, 512<<10)
		c.eventually(func() bool { return c.kept("logs:1") < 80 }, "cut")
		require.Equal(t, 35, c.kept("logs:1"))
	})
}

func TestCompactionSparesTheActiveSegment(t *testing.T) {
	withKafkaSettings(t, func(t *testing.T, c sizedCluster) {
		c.createWithPairs("users", 1, "cleanup.policy=compact", "segment.ms=60000", "delete.retention.ms=1000")
		requireAfterPasses := func(want ...record.Offset) {
			t.Helper()
			c.pack()
			time.Sleep(5 * time.Minute)
			c.requireStored(want...)
		}
		c.writeVersions("ann", "1", "2")
		requireAfterPasses(0, 1)
		c.writeVersions("bob", "1", "")
		requireAfterPasses(1, 2, 3)

		purge, err := c.leader().r.Erase(t.Context(), "users", manifest.Erase{})
		require.NoError(t, err)
		c.awaitPurge(purge)
		c.requireStored(1, 3)
	})
}

func TestTheActiveSegmentEndsAtItsSizeAndAtTheLongestLag(t *testing.T) {
	withKafkaSettings(t, func(_ *testing.T, c sizedCluster) {
		c.createWithPairs("users", 1, "cleanup.policy=compact", "segment.bytes=1200000", "max.compaction.lag.ms=600000", "delete.retention.ms=1000")
		c.putLarge("users", "ann", 6, 512<<10)
		c.pack()
		time.Sleep(time.Minute)
		c.requireStored(3, 4, 5)
		time.Sleep(11 * time.Minute)
		c.requireStored(5)
	})
}
