package replica_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/leader/dispatch"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/record"
)

// sizedCluster is a cluster in format 3 whose records take 1 KiB, also in packs.
type sizedCluster struct {
	*cluster
	noise *rand.ChaCha8
}

func sized(c *cluster) sizedCluster { return sizedCluster{c, rand.NewChaCha8([32]byte{})} }

func withSizes(t *testing.T, nodes int, conf func(*replica.Config), f func(*testing.T, sizedCluster)) {
	testutil.Bubble(t, func(t *testing.T) { f(t, sized(bootPacked(t, nodes, conf))) })
}

// fill appends batches of 10 records.
func (c sizedCluster) fill(topic string, records int) { c.fillAt(time.Now(), topic, records) }

func (c sizedCluster) fillAt(stamp time.Time, topic string, records int) {
	c.fillBatches(stamp, topic, records/10, 10)
}

func (c sizedCluster) fillBatches(stamp time.Time, topic string, batches int, records uint32) {
	for range batches {
		part, value := record.Part{Topic: topic, Count: records}, make([]byte, 1022)
		part.NamesPartition = c.leader().r.Topics().Partitions(topic) > 1
		for range part.Count {
			_, _ = c.noise.Read(value)
			part.Records = record.AppendToBatch(part.Records, value)
		}
		pending, err := c.leader().r.Submit(replica.Batch{Timestamp: stamp.UnixNano(), Count: part.Count, Parts: []record.Part{part}})
		require.NoError(c.t, err)
		_, err = pending.Wait(c.t.Context())
		require.NoError(c.t, err)
	}
}

func (c sizedCluster) pack() {
	r := c.leader().r
	r.Packer().FlushSoon()
	c.eventually(func() bool { return r.Topics().View().LogFloor() == r.Topics().NextPosition() }, "packed")
}

func (c sizedCluster) create(topic string, config record.TopicConfig) {
	require.NoError(c.t, c.leader().r.CreateTopic(c.t.Context(), topic, config, 0))
}

func (c sizedCluster) ensureQueue(topic, name string, deadAge time.Duration) {
	_, err := c.leader().r.Consumers().Change(c.t.Context(), dispatch.Caller{}, record.Consumer{Topic: topic, Name: name, Queue: true},
		dispatch.Change{Op: entry.Ensure, QueueConfig: record.QueueConfig{DeadAge: deadAge}, Fields: record.SetsDeadAge})
	require.NoError(c.t, err)
}

func (c sizedCluster) topic(name string) catalog.Topic {
	t, err := c.leader().r.Topics().Find(name)
	require.NoError(c.t, err)
	return t
}

// kept returns how many records the topics have once retention has run. All nodes must agree.
func (c sizedCluster) kept(topics ...string) (records int) {
	time.Sleep(2500 * time.Millisecond)
	for _, name := range topics {
		t := c.topic(name)
		for _, n := range c.followers() {
			other, _ := n.r.Topics().Find(name)
			require.Equal(c.t, t.Floor, other.Floor)
		}
		lowest, err := c.leader().r.Topics().Records.Lowest(t)
		require.NoError(c.t, err)
		records += int(t.Next - lowest)
	}
	return records
}

func TestATopicKeepsItsOwnSize(t *testing.T) {
	t.Parallel()
	var isOutdated atomic.Bool
	withSizes(t, 3, func(c *replica.Config) {
		c.OutdatedTopics = func() map[string]record.TopicConfig {
			if isOutdated.Load() {
				return map[string]record.TopicConfig{"a": {RetainSize: 1}}
			}
			return nil
		}
	}, func(t *testing.T, c sizedCluster) {
		c.fill("other", 10)
		require.Equal(t, 10, c.kept("other"))
		c.create("a", record.TopicConfig{RetainSize: 205 << 10})
		for round := range 6 {
			c.fill("a", 70)
			c.fill("other", 10)
			if round%3 == 2 {
				c.pack()
			}
			require.Equal(t, min(70*(round+1), 205), c.kept("a"))
		}
		isOutdated.Store(true)
		require.NoError(t, c.leader().r.UpdateTopic(t.Context(), "a", record.TopicConfig{RetainSize: 1}, record.SetsRetainSize))
		require.Equal(t, 205, c.kept("a"))
		isOutdated.Store(false)
		require.Equal(t, 10, c.kept("a"), "the newest batch stays")
		require.Equal(t, 70, c.kept("other"))
	})
}

// A topic with keys stores a batch in pieces, and a rewritten pack has only the rest of a batch.
func TestASizeDeletesSingleRecordsOfABatch(t *testing.T) {
	t.Parallel()
	for _, isPacked := range []bool{false, true} {
		withSizes(t, 1, func(c *replica.Config) { c.SegmentBytes, c.FlushAge = 4<<20, time.Hour }, func(t *testing.T, c sizedCluster) {
			r := c.leader().r
			configs := map[string]record.TopicConfig{
				"plain": {}, "keys": {Keys: record.KeysHistory}, "compressed": {Compression: record.Zstd}, "jobs": {KeepUnfinished: true},
			}
			for name, config := range configs {
				config.RetainSize = 1 << 30
				c.create(name, config)
				c.fillBatches(time.Now(), name, 1, 1000)
				c.fillBatches(time.Now(), name, 1, 100)
			}
			_, err := r.Consumers().Change(t.Context(), dispatch.Caller{}, record.Consumer{Topic: "jobs", Name: "q", Queue: true},
				dispatch.Change{Op: entry.Ensure, Offset: new(record.Offset(1000))})
			require.NoError(t, err)
			if isPacked {
				c.pack()
			}
			for _, records := range []int{1024, 1023, 300, 299, 101, 100} {
				for name := range configs {
					require.NoError(t, r.UpdateTopic(t.Context(), name, record.TopicConfig{RetainSize: int64(records) << 10}, record.SetsRetainSize))
					require.Equal(t, records, c.kept(name), "%s, packed: %v", name, isPacked)
					extent, err := r.Topics().Space.Extent(c.topic(name))
					require.NoError(t, err)
					require.EqualValues(t, records<<10, extent.Bytes, name)
				}
				time.Sleep(time.Minute)
				for name := range configs { // the packs have been rewritten by now
					floor, err := r.Topics().Space.FloorForSize(c.topic(name), uint64(records)<<10)
					require.NoError(t, err)
					require.Equal(t, c.topic(name).Floor, floor, "%s fits with %d records, packed: %v", name, records, isPacked)
				}
			}
		})
	}
}

func TestTheClustersSizeDeletesSingleRecordsOfABatch(t *testing.T) {
	t.Parallel()
	for _, isPacked := range []bool{false, true} {
		withSizes(t, 1, func(c *replica.Config) { c.SegmentBytes, c.FlushAge = 4<<20, time.Hour }, func(t *testing.T, c sizedCluster) {
			c.fillBatches(time.Now(), "a", 1, 1000)
			c.fillBatches(time.Now(), "a", 1, 100)
			if isPacked {
				c.pack()
			}
			for _, records := range []int{1024, 900, 400} {
				c.leader().r.Retain(replica.Retain{Bytes: int64(records) << 10})
				time.Sleep(time.Minute)
				require.InDelta(t, records-2, c.kept("a"), 2, "packed: %v", isPacked)
			}
		})
	}
}

func TestTheLargestTopicsPayForTheClustersSize(t *testing.T) {
	t.Parallel()
	const chunk = 75
	for _, isPacked := range []bool{false, true} {
		withSizes(t, 1, func(c *replica.Config) { c.SegmentBytes, c.FlushAge = 2<<20, time.Hour }, func(t *testing.T, c sizedCluster) {
			c.create("aged", record.TopicConfig{RetainAge: 9 * time.Hour})
			c.create("sized", record.TopicConfig{RetainSize: 1 << 30})
			c.fill("quiet", 100)
			for range 10 {
				c.fill("large", 100)
				c.fill("larger", 120)
				c.fill("aged", 110)
				c.fill("sized", 110)
			}
			if isPacked {
				c.pack()
			}
			r, limits := c.leader().r, replica.Retain{Bytes: 1000 << 10}
			floorOf, err := r.TopicFloors(t.Context(), limits, func(string) bool { return false })
			require.NoError(t, err)
			predicted := floorOf(c.topic("larger"))

			r.Retain(limits)
			require.Equal(t, 2300, c.kept("quiet", "aged", "sized"))
			require.InDelta(t, 450, c.kept("larger"), chunk)
			require.InDelta(t, 900-chunk/2, c.kept("large", "larger"), chunk/2)
			require.Equal(t, predicted, c.topic("larger").Floor)
		})
	}
}

func TestIdleTopicsLeaveABusyOneHalfOfTheSize(t *testing.T) {
	t.Parallel()
	for _, isPacked := range []bool{false, true} {
		withSizes(t, 1, nil, func(t *testing.T, c sizedCluster) {
			var idle []string
			for i := range 50 {
				idle = append(idle, fmt.Sprint("idle", i))
				c.fill(idle[i], 20)
			}
			c.ensureQueue("idle0", "q", 0)
			c.fill("idle0.dead", 200)
			c.pack()
			c.fill("busy", 1000)
			if isPacked {
				c.pack()
			}
			c.leader().r.Retain(replica.Retain{Bytes: 1000 << 10})
			require.InDelta(t, 460, c.kept("busy"), 40)
			require.Equal(t, 200, c.kept("idle0.dead"))
			require.InDelta(t, 780, c.kept(append(idle, "busy")...), 20, "equal topics do not all pay")

			c.fill("idle0.dead", 2000)
			require.LessOrEqual(t, c.kept(append(idle, "busy", "idle0.dead")...), 1000, "dead letters cannot fill the disk")
		})
	}
}

func TestAMissingRunMakesRetentionDeleteLess(t *testing.T) {
	t.Parallel()
	withSizes(t, 1, nil, func(t *testing.T, c sizedCluster) {
		c.create("sized", record.TopicConfig{})
		var ends []record.Position
		for range 4 {
			c.fill("sized", 50)
			c.fill("shared", 50)
			c.pack()
			ends = append(ends, c.topic("shared").PositionAfter)
		}
		n := c.leader()
		for f := range n.r.Topics().View().Runs[2:3].Files {
			n.replacePack(f, nil)
		}
		require.NoError(t, n.stop())
		n.start()
		r := c.leader().r
		r.Retain(replica.Retain{Bytes: 110 << 10})
		require.NoError(t, r.UpdateTopic(t.Context(), "sized", record.TopicConfig{RetainSize: 100 << 10}, record.SetsRetainSize))
		time.Sleep(5 * time.Second)
		require.Equal(t, ends[0], c.topic("shared").Floor)
		require.Equal(t, ends[1]-60, c.topic("sized").Floor, "the batch before the missing run stays too")
	})
}

func TestEntriesWithoutRecordsCostNoRecordsAndFillNoDisk(t *testing.T) {
	t.Parallel()
	withSizes(t, 1, func(c *replica.Config) {
		c.SegmentBytes, c.CheckpointEntries, c.Retain = 8<<10, 50, replica.Retain{Bytes: 64 << 10}
	}, func(t *testing.T, c sizedCluster) {
		r, name := c.leader().r, fmt.Sprintf("%0128d", 0)
		c.fill(name, 50)
		for i := range 2000 {
			require.NoError(t, r.UpdateTopic(t.Context(), name, record.TopicConfig{}, record.SetsRetainAge))
			if i%100 == 0 {
				time.Sleep(time.Second)
			}
		}
		require.Equal(t, 50, c.kept(name))
		require.Less(t, r.Stats().Segments, 15)
	})
}

func TestDeadLettersOutliveTheClustersAge(t *testing.T) {
	t.Parallel()
	withSizes(t, 1, func(c *replica.Config) { c.Retain.Age = 20 * time.Second }, func(t *testing.T, c sizedCluster) {
		c.create("sized", record.TopicConfig{RetainSize: 1 << 30})
		c.create("b.dead", record.TopicConfig{RetainAge: 10 * time.Second})
		for _, topic := range []string{"a", "a.dead", "b", "b.dead", "unused.dead", "sized"} {
			c.fill(topic, 10)
		}
		c.ensureQueue("a", "long", time.Minute)
		c.ensureQueue("a", "short", time.Second)
		c.ensureQueue("b", "q", time.Hour)
		time.Sleep(30 * time.Second)
		require.Zero(t, c.kept("b.dead", "unused.dead"))
		before := c.leader().r.Log().Last()
		time.Sleep(20 * time.Second)
		require.Less(t, c.leader().r.Log().Last(), before+5, "the floor does not repeat")
		require.Equal(t, 10, c.kept("a.dead"))
		time.Sleep(6 * time.Second)
		require.Zero(t, c.kept("a.dead"))
		require.Equal(t, 10, c.kept("sized"))
	})
}

// Whichever batches are packed, one from a clock that is ahead expires with the next, and one from a clock that is behind takes no
// younger one with it.
func TestRecordsExpireAlikeInPacksAndInTheLog(t *testing.T) {
	t.Parallel()
	const day, step = 24 * time.Hour, 10 * time.Second
	skews, want := []time.Duration{0, day, 0, -day, day, 0}, []int{60, 50, 50, 20, 20, 20, 0}
	for packed := range len(skews) + 1 {
		withSizes(t, 1, func(c *replica.Config) { c.FlushAge = time.Hour }, func(t *testing.T, c sizedCluster) {
			c.create("a", record.TopicConfig{RetainAge: 7 * step})
			began := time.Now()
			for i, skew := range skews {
				time.Sleep(time.Until(began.Add(time.Duration(i) * step)))
				c.fillAt(time.Now().Add(skew), "a", 10)
				if i+1 == packed {
					c.pack()
				}
			}
			for i, records := range want {
				time.Sleep(time.Until(began.Add(time.Duration(6+i) * step)))
				require.Equal(t, records, c.kept("a"), "%d batches packed, step %d", packed, i)
			}
		})
	}
}

func TestKeepingUnfinishedJobsNeedsASize(t *testing.T) {
	t.Parallel()
	withSizes(t, 1, nil, func(t *testing.T, c sizedCluster) {
		r, keep := c.leader().r, record.TopicConfig{KeepUnfinished: true}
		c.create("a", record.TopicConfig{})
		require.NoError(t, r.UpdateTopic(t.Context(), "a", record.TopicConfig{RetainAge: time.Hour}, record.AllTopicFields))
		require.ErrorContains(t, r.UpdateTopic(t.Context(), "a", keep, record.SetsKeepUnfinished), "needs a retain_size")
		require.ErrorContains(t, r.CreateTopic(t.Context(), "b", keep, 0), "needs a retain_size")
		require.Error(t, r.UpdateTopic(t.Context(), "missing", record.TopicConfig{RetainSize: 1}, record.SetsRetainSize))
	})
}

// A change of the settings may be applied between the leader's decision and its entry.
func TestACutYieldsToAChangeOfTheSettings(t *testing.T) {
	t.Parallel()
	withSlowEntries(t, replica.Retain{}, func(t *testing.T, c slowCluster) {
		for _, topic := range []string{"raised", "same"} {
			c.create(topic, record.TopicConfig{RetainSize: 1})
		}
		time.Sleep(oldAge) // the new leader's own entries must not take the delay
		c.fill("raised", 30)
		c.fill("same", 30)
		c.delayNextEntry()
		require.NoError(t, c.leader().r.UpdateTopic(t.Context(), "raised", record.TopicConfig{RetainSize: 1 << 30}, record.SetsRetainSize))
		require.Equal(t, 30, c.kept("raised"))
		require.Equal(t, 10, c.kept("same"))
	})
}

func TestFewEntriesCutManyTopics(t *testing.T) {
	t.Parallel()
	withSizes(t, 1, func(c *replica.Config) { c.SegmentBytes = 4 << 20 }, func(t *testing.T, c sizedCluster) {
		r, w := c.leader().r, written{}
		names := make([]string, entry.MaxCuts+1000)
		for i := range names {
			names[i] = fmt.Sprint("t", i)
		}
		for some := range slices.Chunk(names, 64) {
			w.write(c.cluster, 1, some...)
		}
		c.pack()
		before := r.Log().Last()
		r.Retain(replica.Retain{Bytes: r.Topics().View().Runs.Size() / 10})
		require.InEpsilon(t, 3*len(names)/10, c.kept(names...), 0.1)
		require.Less(t, r.Log().Last(), before+10)
		require.Equal(t, 300, c.kept(names[len(names)-100:]...))
	})
}
