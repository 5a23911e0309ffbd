package replica_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/internal/wire/record"
)

var keepsHistory, keepsNewest = record.TopicConfig{Keys: record.KeysHistory}, record.TopicConfig{Keys: record.KeysNewest}

// noisyKeys returns a write to each of the keys [from, to), with values that do not compress.
func noisyKeys(noise *rand.ChaCha8, topic string, from, to, size int) replica.Batch {
	part, value := record.Part{Topic: topic, Count: uint32(to - from)}, make([]byte, size)
	for key := from; key < to; key++ {
		_, _ = noise.Read(value)
		part.Records = record.AppendToBatch(part.Records, []byte(keyedRecord(fmt.Sprintf("%05d", key), string(value))))
	}
	return replica.Batch{Timestamp: time.Now().UnixNano(), Count: part.Count, Parts: []record.Part{part}}
}

// setKeys writes a batch of 1 KiB to each of the keys [from, to).
func (c sizedCluster) setKeys(topic string, from, to int) {
	for key := from; key < to; key++ {
		_, err := c.leader().submitAndWait(noisyKeys(c.noise, topic, key, key+1, 1012))
		require.NoError(c.t, err)
	}
}

func (c sizedCluster) setNewest(topic string) {
	require.NoError(c.t, c.leader().r.UpdateTopic(c.t.Context(), topic, keepsNewest, record.SetsKeys))
}

func (c sizedCluster) compactNow(topic string) {
	r := c.leader().r
	purge, err := r.Erase(c.t.Context(), topic, manifest.Erase{})
	require.NoError(c.t, err)
	c.eventually(func() bool { return r.Topics().View().Purged >= purge }, "compacted")
}

// liveKeys counts those of the first n keys that exist.
func (c sizedCluster) liveKeys(topic string, n int) (live int) {
	for key := range n {
		offsets, err := c.leader().history(topic, fmt.Sprintf("%05d", key))
		require.NoError(c.t, err)
		live += min(len(offsets), 1)
	}
	return live
}

func TestCompactedSizeCountsOnlyCurrentRecords(t *testing.T) {
	t.Parallel()
	withSizes(t, 1, nil, func(t *testing.T, c sizedCluster) {
		c.create("k", record.TopicConfig{Keys: record.KeysNewest, RetainSize: 30 << 10})
		c.setKeys("k", 0, 30)
		for range 20 {
			c.setKeys("k", 20, 30)
			time.Sleep(time.Second)
		}
		time.Sleep(12 * time.Second)
		require.Equal(t, 30, c.liveKeys("k", 30), "busy keys push out no other")
		extent, err := c.leader().r.Topics().Space.Extent(c.topic("k"))
		require.NoError(t, err)
		require.EqualValues(t, 30<<10, extent.Bytes)
		require.InEpsilon(t, c.leader().r.Topics().View().Runs.Size(), extent.Stored, 0.02)

		c.setKeys("k", 30, 42)
		time.Sleep(12 * time.Second)
		require.Zero(t, c.liveKeys("k", 12))
		require.Equal(t, 30, c.liveKeys("k", 42))
	})
}

func TestCompactedTopicsFollowOnlyTheirOwnRetention(t *testing.T) {
	t.Parallel()
	withSizes(t, 1, func(c *replica.Config) { c.Retain = replica.Retain{Age: 15 * time.Second, Bytes: 10 << 10} }, func(t *testing.T, c sizedCluster) {
		c.create("k", keepsHistory)
		c.create("k.dead", keepsHistory)
		c.ensureQueue("k", "q", time.Minute)
		c.setKeys("k", 0, 40)
		c.setKeys("k.dead", 0, 40)
		time.Sleep(8 * time.Second)
		require.EqualValues(t, 80, c.leader().r.Topics().View().Packed, "they are not doomed")

		c.create("aged", record.TopicConfig{Keys: record.KeysNewest, RetainAge: time.Minute})
		c.setKeys("aged", 0, 10)
		time.Sleep(40 * time.Second)
		c.setKeys("aged", 5, 10)
		c.compactNow("aged")
		require.Equal(t, 10, c.liveKeys("aged", 10))
		time.Sleep(30 * time.Second)
		require.Equal(t, 5, c.liveKeys("aged", 10))
		require.Equal(t, 80, c.kept("k", "k.dead"))
	})
}

func TestCompactedOffsetsCanBeTrimmedExactly(t *testing.T) {
	t.Parallel()
	withSizes(t, 1, nil, func(t *testing.T, c sizedCluster) {
		c.create("k", keepsHistory)
		for range 4 {
			c.setKeys("k", 0, 3)
			c.fill("other", 10)
		}
		c.compactNow("k")
		c.setNewest("k")
		c.compactNow("k")
		require.Equal(t, []record.Offset{9, 10, 11}, c.leader().storedOffsets("k"), "the purge awaits the pass of the new mode")
		for _, before := range []record.Offset{2, 7, 10} {
			require.NoError(t, c.leader().r.TrimTopic(t.Context(), "k", 0, before))
			require.EqualValues(t, 12-before, c.kept("k"))
		}
	})
}

func TestCompactedJobsLeaveTheSizeOfAQueue(t *testing.T) {
	t.Parallel()
	withSizes(t, 1, nil, func(t *testing.T, c sizedCluster) {
		c.create("k", record.TopicConfig{Keys: record.KeysHistory, RetainSize: 20 << 10, KeepUnfinished: true})
		c.ensureQueue("k", "q", time.Minute)
		for range 15 {
			c.setKeys("k", 1, 2)
			c.setKeys("k", 0, 1)
		}
		_, err := c.appendGroup(keyedPart("k", "00000", "", nil))
		require.NoError(t, err)
		c.eventually(func() bool { return c.topic("k").IsFull }, "full")
		time.Sleep(15 * time.Second)
		require.False(t, c.topic("k").IsFull)
		require.Len(t, c.leader().storedOffsets("k"), 16)
	})
}

func TestCompactionWaitsWhileABlockDeclaresHistory(t *testing.T) {
	t.Parallel()
	var isSettled atomic.Bool
	withSizes(t, 1, func(c *replica.Config) {
		c.OutdatedTopics = func() map[string]record.TopicConfig {
			if isSettled.Load() {
				return nil
			}
			return map[string]record.TopicConfig{"k": keepsNewest} // its current settings
		}
	}, func(t *testing.T, c sizedCluster) {
		c.create("k", keepsNewest)
		c.setKeys("k", 0, 1)
		c.setKeys("k", 0, 1)
		for _, want := range []int{2, 1} {
			time.Sleep(10 * time.Second)
			require.Len(t, c.leader().storedOffsets("k"), want)
			isSettled.Store(true)
		}
	})
}

func TestCompactionPassesALostPack(t *testing.T) {
	t.Parallel()
	withSizes(t, 1, nil, func(t *testing.T, c sizedCluster) {
		c.create("lost", keepsNewest)
		c.create("sound", keepsNewest)
		c.setKeys("lost", 0, 20)
		c.setKeys("sound", 0, 20)
		c.compactNow("lost")
		n := c.leader()
		file := n.r.Topics().View().Runs[0].Packs[0]
		require.Equal(t, c.topic("lost").ID, file.Topic)
		intact := n.packContents(file)
		n.replacePack(file, nil)
		_, err := n.r.Topics().Packs.Rescan(n.r.Topics().View().Runs) // it closes the removed file
		require.NoError(t, err)
		for range 3 {
			c.setKeys("lost", 1, 20)
			c.setKeys("sound", 1, 20)
		}
		c.pack()
		c.compactNow("sound")
		require.Len(t, n.storedOffsets("sound"), 20)
		time.Sleep(15 * time.Second)
		require.Less(t, n.r.Topics().View().Runs.Size(), int64(70<<10), "the later runs of both are compacted")
		for range 40 {
			require.Contains(t, n.r.Packer().Report().Failure, "compact: ")
			time.Sleep(500 * time.Millisecond)
		}
		require.EqualValues(t, 20, c.topic("lost").Keys.Clean)

		n.replacePack(file, intact)
		time.Sleep(30 * time.Second)
		require.Len(t, n.storedOffsets("lost"), 20)
		require.Empty(t, n.r.Packer().Report().Failure)
	})
}

func TestCompactionAndDeletionFreeADiskFullOfKeys(t *testing.T) {
	suite.Join(t, "heavy")
	t.Parallel()
	for _, remedy := range []string{"compact", "trim", "delete"} {
		for _, size := range []int{1, 200} { // with 1, key files take most of the disk
			t.Run(fmt.Sprint(remedy, size), func(t *testing.T) {
				testutil.Bubble(t, func(t *testing.T) {
					f, step := bootFull(t, min(size, 3), replica.Format), 16<<10/(size+30)
					c := sizedCluster{f.cluster, f.random}
					c.create("k", keepsHistory)
					for i, refusals := 0, 0; refusals < 2; {
						time.Sleep(100 * time.Millisecond)
						_ = f.put(10, "keep")
						batch := noisyKeys(f.random, "k", i%24*step, (i%24+1)*step, size)
						cold := noisyKeys(f.random, "k", 1e6+i, 1e6+i+1, size) // so that no pack goes whole
						batch.Parts, batch.Count = append(batch.Parts, cold.Parts...), batch.Count+1
						if _, err := f.leader().submitAndWait(batch); err == nil {
							i, refusals = i+1, 0
						} else if errors.As(err, new(*replica.DiskLowError)) {
							refusals++
							time.Sleep(10 * time.Second)
						}
					}
					switch remedy {
					case "compact":
						c.setNewest("k")
					case "trim":
						require.NoError(t, f.leader().r.TrimTopic(t.Context(), "k", 0, c.topic("k").Next-record.Offset(24*(step+1))))
					default:
						f.takeLastBytes()
						require.NoError(t, f.leader().r.DeleteTopic(t.Context(), "k", 0))
					}
					f.requireResumed()
					if remedy != "delete" {
						require.Equal(t, step, c.liveKeys("k", step))
						require.Empty(t, f.leader().r.Packer().Report().Failure)
						return
					}
					for _, n := range f.up() {
						require.False(t, slices.ContainsFunc(n.r.Topics().Packs.FilesAfter(manifest.Number{}), func(f manifest.File) bool { return f.IsKeys }), "S8")
					}
				})
			})
		}
	}
}

func TestCompactionReachesMoreTopicsThanOnePassTakes(t *testing.T) {
	suite.Join(t, "heavy")
	t.Parallel()
	const topics = manifest.MaxCompacted + 16
	withSizes(t, 1, func(c *replica.Config) { c.SegmentBytes = 4 << 20 }, func(t *testing.T, c sizedCluster) {
		var parts []record.Part
		for i := range topics {
			c.create(fmt.Sprint("t", i), keepsNewest)
			parts = append(parts, keyedPart(fmt.Sprint("t", i), "a", "v", nil))
		}
		for group := range slices.Chunk(slices.Repeat(parts, 2), 48) {
			_, err := c.appendGroup(group...)
			require.NoError(t, err)
		}
		time.Sleep(10 * time.Second)
		for _, p := range parts {
			require.Equal(t, []record.Offset{1}, c.leader().storedOffsets(p.Topic))
		}
	})
}

func TestAScrubFindsCorruptKeyFiles(t *testing.T) {
	t.Parallel()
	withSizes(t, 3, func(c *replica.Config) { c.ScrubRate = 1 << 20 }, func(t *testing.T, c sizedCluster) {
		c.create("k", keepsHistory)
		c.setKeys("k", 0, 10)
		c.leader().packAll()
		keyFile := func() manifest.File { return c.leader().r.Topics().View().Runs[0].Keys }
		for _, harmed := range [][]*node{c.followers(), c.up()} {
			c.awaitRest()
			before := keyFile()
			for _, n := range harmed {
				n.replacePack(before, packHarms["corrupt"](n.packContents(before)))
			}
			time.Sleep(75 * time.Second)
			require.Equal(t, len(harmed) == 3, keyFile() != before, "rebuilt")
			for _, n := range c.up() {
				require.Equal(t, c.leader().packContents(keyFile()), n.packContents(keyFile()))
			}
		}
		require.Equal(t, 10, c.liveKeys("k", 10))
	})
}
