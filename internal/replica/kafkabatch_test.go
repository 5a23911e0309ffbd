package replica_test

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/vfs"
)

// fromKafka returns a group for the topic "k" that has the records in each of its parts.
func fromKafka(sequence, parts int, records ...string) replica.Batch {
	part := record.Part{Topic: "k", NamesPartition: true, Count: uint32(len(records)), Records: replica.Framed(records...), Joined: true}
	b := replica.Batch{Count: uint32(parts) * part.Count, Timestamp: time.Now().UnixNano(), Parts: slices.Repeat([]record.Part{part}, parts)}
	b.Parts[0].Joined = false
	b.Parts[0].Kafka = &record.KafkaBatch{Sequence: int32(sequence)}
	return b
}

func (c *cluster) requireAppendedAt(offset int, b replica.Batch) {
	c.t.Helper()
	r, err := c.leader().submitAndWait(b)
	require.NoError(c.t, err)
	require.NoError(c.t, r.Parts[0].Err)
	require.EqualValues(c.t, offset, r.FirstOffset)
}

// KF1, KF3: large entries reach a follower from the leader's disk, and survive a power loss and packing.
func TestLargeKafkaBatchesStayWhole(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		c := boot(t, 3, func(cfg *replica.Config) {
			cfg.SegmentBytes = 32 << 20
			cfg.CacheBytes = 1 << 20
			cfg.FlushAge = 30 * time.Second
		})
		require.NoError(t, c.leader().r.CreateTopic(t.Context(), "k", record.TopicConfig{}, 0))
		away := c.followers()[0]
		require.NoError(t, away.stop())
		rec := keyedRecord("k", strings.Repeat("v", record.KafkaPartBytes-record.Overhead))
		c.requireAppendedAt(0, fromKafka(0, 32, rec))
		index := c.leader().r.Log().Last()
		c.requireAppendedAt(32, fromKafka(32, 5, rec))
		var outline raft.Log
		require.NoError(t, c.leader().r.Store().GetOutline(index, &outline))
		require.Zero(t, len(outline.Data), "Raft would hold 64 such entries")
		require.NotEmpty(t, outline.Extensions)
		away.start()
		c.awaitEqual()

		old := c.leader()
		old.losePower(1)
		c.requireAppendedAt(32, fromKafka(32, 5, rec))
		old.start()
		c.awaitEqual()
		time.Sleep(time.Minute)
		require.EqualValues(t, 37, c.leader().r.Topics().View().Packed)
		written{"k": slices.Repeat([]string{rec}, 37)}.requireOn(c, "k", 0)
	})
}

func TestTombstonesWithinAKafkaBatchAreCompactedAndErased(t *testing.T) {
	t.Parallel()
	const emptyKey, nullValue = "\xd8\x7f\x01", "\xe0\x7f\x01"
	withSizes(t, 1, nil, func(t *testing.T, c sizedCluster) {
		c.create("k", record.TopicConfig{Keys: record.KeysNewest, Partitions: 2})
		long := strings.Repeat("k", 70_000)
		deletion := record.AppendHeader([]byte(keyedRecord(long, "")+nullValue), "by", "a secret")
		c.requireAppendedAt(0, fromKafka(0, 1,
			keyedRecord(long, "1"), emptyKey, string(deletion), keyedRecord("b", "")+nullValue, keyedRecord("b", "2"), emptyKey+nullValue))
		want := histories{long: nil, "b": {4}}
		want.requireOn(c.cluster, "k")
		leader := c.leader()
		require.True(t, leader.hasOnDisk("a secret"))
		_, err := leader.r.Erase(t.Context(), "k", manifest.Erase{Ranges: []manifest.Range{{From: 2, To: 3}}})
		require.NoError(t, err)
		c.compactNow("k")
		want.requireOn(c.cluster, "k")
		require.Subset(t, leader.storedOffsets("k"), []record.Offset{1, 2, 4, 5})
		require.NotContains(t, leader.storedOffsets("k"), record.Offset(0))
		time.Sleep(30 * time.Second)
		require.False(t, leader.hasOnDisk("a secret"))

		p, err := leader.r.SubmitTombstone(t.Context(), "k", 0, []byte("b"))
		require.NoError(t, err)
		res, err := p.Result()
		require.NoError(t, err)
		require.NoError(t, res.Parts[0].Err, "an erasure means partition 0")
	})
}

func TestTheLeaderWritesTicksForKafkaProducers(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		c := boot(t, 1, func(cfg *replica.Config) { cfg.Heartbeat = 5 * time.Second })
		require.NoError(t, c.leader().r.CreateTopic(t.Context(), "k", record.TopicConfig{}, 0))
		c.requireAppendedAt(0, fromKafka(0, 1, ""))
		time.Sleep(61 * time.Minute)
		require.EqualValues(t, 1, c.leader().r.Ticks())
	})
}

// BenchmarkLargestKafkaBatch reports how long another writer waits at most while a largest batch commits. All nodes share
// the process and the real filesystem.
func BenchmarkLargestKafkaBatch(b *testing.B) {
	for _, nodes := range []int{1, 3} {
		b.Run(fmt.Sprintf("nodes=%d", nodes), func(b *testing.B) {
			dir := b.TempDir()
			c := boot(b, nodes, func(cfg *replica.Config) {
				cfg.FS = vfs.OS{}
				cfg.Dir = filepath.Join(dir, cfg.ID)
				cfg.SegmentBytes = 0
			})
			leader := c.leader()
			require.NoError(b, leader.r.CreateTopic(b.Context(), "k", record.TopicConfig{}, 0))
			large := fromKafka(0, 32, slices.Repeat([]string{keyedRecord("k", strings.Repeat("v", 1000))}, 512)...)
			var delays []time.Duration
			for b.Loop() {
				p, err := leader.r.Submit(large)
				require.NoError(b, err)
				var longest time.Duration
				for !wait.IsClosed(p.Done()) {
					began := time.Now()
					_, err := leader.submitAndWait(forTopic("other", ""))
					require.NoError(b, err)
					longest = max(longest, time.Since(began))
				}
				res, err := p.Result()
				require.NoError(b, err)
				require.NoError(b, res.Parts[0].Err)
				large.Parts[0].Kafka.Sequence += int32(large.Count)
				delays = append(delays, longest)
			}
			slices.Sort(delays)
			b.ReportMetric(delays[len(delays)/2].Seconds()*1000, "median-delay-ms")
			b.ReportMetric(delays[len(delays)-1].Seconds()*1000, "max-delay-ms")
		})
	}
}
