package replica_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/wire/record"
)

// chunkRecords is at most how many records of a sizedCluster lie in one chunk.
const chunkRecords = 75

// inLogAndPacks runs a test of the cluster's size twice. Its last argument packs the records, or leaves them in the log.
func inLogAndPacks(t *testing.T, test func(t *testing.T, c sizedCluster, store func())) {
	for name, isPacked := range map[string]bool{"log": false, "packs": true} {
		t.Run(name, func(t *testing.T) {
			withSizes(t, 1, func(c *replica.Config) {
				c.SegmentBytes, c.FlushAge, c.FirstFormat = 8<<20, time.Hour, replica.Format
			}, func(t *testing.T, c sizedCluster) {
				test(t, c, func() {
					if isPacked {
						c.pack()
					}
				})
			})
		})
	}
}

func partitionsOf(topic string, count int) (names []string) {
	for i := range count {
		names = append(names, record.RowName(topic, i))
	}
	return names
}

// fillEach appends that many records to each partition, in turns.
func (c sizedCluster) fillEach(partitions []string, records int) {
	for range records / 10 {
		for _, name := range partitions {
			c.fill(name, 10)
		}
	}
}

func TestTheClustersSizeLevelsWholeTopics(t *testing.T) {
	t.Parallel()
	inLogAndPacks(t, func(t *testing.T, c sizedCluster, store func()) {
		clicks := partitionsOf("clicks", 20)
		c.create("clicks", record.TopicConfig{Partitions: 20})
		c.fill("orders", 200)
		c.fill("views", 1000)
		c.fillEach(clicks, 50)
		store()
		c.fillEach(clicks, 50)
		store()
		r, limits := c.leader().r, replica.Retain{Bytes: 1600 << 10}
		floorOf, err := r.TopicFloors(t.Context(), limits, func(string) bool { return false })
		require.NoError(t, err)
		predicted := make(map[string]record.Position)
		for _, name := range clicks {
			predicted[name] = floorOf(c.topic(name))
		}

		r.Retain(limits)
		require.Equal(t, 200, c.kept("orders"))
		require.InDelta(t, 800, c.kept(clicks...), chunkRecords, "it has the newest half of the size")
		require.InDelta(t, 600, c.kept("views"), chunkRecords)
		require.InDelta(t, 1600-chunkRecords/2, c.kept(append(clicks, "orders", "views")...), chunkRecords/2)
		for _, name := range clicks {
			require.Equal(t, predicted[name], c.topic(name).Floor)
		}
	})
}

func TestATopicLosesItsOldestRecordsInAnyPartition(t *testing.T) {
	t.Parallel()
	inLogAndPacks(t, func(t *testing.T, c sizedCluster, store func()) {
		c.fill("grown", 300)
		r := c.leader().r
		require.NoError(t, r.UpdateTopic(t.Context(), "grown", record.TopicConfig{Partitions: 4}, record.SetsPartitions))
		c.fill("grown:3", 20) // this partition falls idle
		store()
		for range 10 {
			c.fill("grown:1", 90)
			c.fill("grown:2", 10)
		}
		store()
		r.Retain(replica.Retain{Bytes: 1200 << 10})
		require.Equal(t, 1020, c.kept("grown:1", "grown:2", "grown:3"), "the records from before the growth go first")
		require.InDelta(t, 180-chunkRecords/2, c.kept("grown"), chunkRecords/2)

		r.Retain(replica.Retain{Bytes: 500 << 10})
		require.Zero(t, c.kept("grown", "grown:3"))
		require.InDelta(t, 500-chunkRecords/2, c.kept("grown:1", "grown:2"), chunkRecords/2)
		require.GreaterOrEqual(t, c.kept("grown:2"), 40, "a quiet partition keeps the same period as a busy one")
	})
}

func TestTheDeadLettersOfAllPartitionsShareOneLevel(t *testing.T) {
	t.Parallel()
	inLogAndPacks(t, func(t *testing.T, c sizedCluster, store func()) {
		c.create("wide", record.TopicConfig{Partitions: 10})
		c.create("narrow", record.TopicConfig{})
		c.ensureQueue("narrow", "q", 0)
		for i := range 10 {
			c.ensureQueue(record.RowName("wide", i), "q", 0)
		}
		wide := partitionsOf("wide.dead", 10)
		c.fill("narrow.dead", 150)
		c.fillEach(wide, 60)
		for i := range 30 {
			c.fill(fmt.Sprint("idle", i), 40)
		}
		c.fill("busy", 900)
		store()
		c.leader().r.Retain(replica.Retain{Bytes: 1600 << 10})
		require.Equal(t, 150, c.kept("narrow.dead"))
		require.InDelta(t, 250-chunkRecords/2, c.kept(wide...), chunkRecords/2)
	})
}

func TestExemptPartitionsDoNotCountTowardsTheClustersSize(t *testing.T) {
	t.Parallel()
	inLogAndPacks(t, func(t *testing.T, c sizedCluster, store func()) {
		c.fill("orders", 200)
		var exempt []string
		for name, config := range map[string]record.TopicConfig{
			"jobs": {KeepUnfinished: true, RetainSize: 1 << 30}, "sized": {RetainSize: 1 << 30}, "aged": {RetainAge: time.Hour},
		} {
			config.Partitions = 3
			c.create(name, config)
			exempt = append(exempt, partitionsOf(name, 3)...)
		}
		c.fillEach(exempt, 50)
		store()
		c.leader().r.Retain(replica.Retain{Bytes: 250 << 10})
		require.Equal(t, 200+9*50, c.kept(append(exempt, "orders")...))
	})
}
