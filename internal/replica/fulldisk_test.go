package replica_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/faultfs"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

// fullCluster has small disks, records that do not compress, and checkpoints only where the log's start needs them.
type fullCluster struct {
	diskCluster
	written written
	random  *rand.ChaCha8
}

const fullReserve = 5 * diskSegment

func bootFull(t *testing.T, nodes, format int) *fullCluster {
	f := &fullCluster{diskCluster: diskCluster{quota: map[string]*faultfs.Quota{}}, written: written{}, random: rand.NewChaCha8([32]byte{})}
	f.cluster = bootPacked(t, nodes, func(cfg *replica.Config) {
		q, err := faultfs.NewQuota(cfg.FS, cfg.Dir, diskBytes)
		require.NoError(t, err)
		q.Outside(diskBytes / 2)
		f.quota[cfg.ID], cfg.FS, cfg.FirstFormat, cfg.Reserve = q, q, format, fullReserve
	})
	return f
}

// put appends a record to each topic, and returns the refusal of a low disk.
func (f *fullCluster) put(size int, topics ...string) *replica.DiskLowError {
	b, values := replica.Batch{Timestamp: time.Now().UnixNano(), Count: uint32(len(topics))}, map[string]string{}
	for _, topic := range topics {
		value := make([]byte, size)
		_, _ = f.random.Read(value)
		values[topic] = string(value)
		b.Parts = append(b.Parts, record.Part{Topic: topic, Count: 1, Records: replica.Framed(values[topic])})
	}
	time.Sleep(20 * time.Millisecond)
	pending, err := f.leader().r.Submit(b)
	if err == nil {
		_, err = pending.Wait(f.t.Context())
	}
	if low, ok := errors.AsType[*replica.DiskLowError](err); ok {
		return low
	} else if _, ok := errors.AsType[*replica.NotLeaderError](err); ok || errors.Is(err, apierr.Draining{}) {
		return f.put(size, topics...)
	}
	require.NoError(f.t, err)
	for topic, value := range values {
		f.written[topic] = append(f.written[topic], value)
	}
	return nil
}

// fill writes to the topics, and a little to the topic "keep", until packing frees no more.
func (f *fullCluster) fill(topics ...string) *replica.DiskLowError {
	for {
		for f.put(16<<10/len(topics), topics...) == nil {
			_ = f.put(200, "keep")
		}
		time.Sleep(10 * time.Second)
		if low := f.put(200, "keep"); low != nil {
			return low
		}
	}
}

// requireResumed waits until no disk is low, and checks the topic "keep".
func (f *fullCluster) requireResumed() {
	f.t.Helper()
	time.Sleep(time.Minute)
	require.Nil(f.t, f.put(200, "keep"))
	f.settle()
	for _, n := range f.up() {
		require.False(f.t, n.r.Stats().DiskLow, n.id)
	}
	f.written.requireOn(f.cluster, "keep", 0)
}

// withSmallBallast returns the ids of the nodes that have given up a part of their ballast.
func (f *fullCluster) withSmallBallast() (ids []string) {
	for _, n := range f.up() {
		ballast, err := n.fs.Stat("data/ballast")
		require.NoError(f.t, err)
		if ballast.Size != diskSegment {
			ids = append(ids, n.id)
		}
	}
	return ids
}

// takeLastBytes fills each disk as another program would, while the node has its whole ballast.
//
// The leader plans with its own space and that of a majority. So a single follower that removes its segments a round later than
// the others may fill up, and pay for a checkpoint with its ballast. It takes that space back after a minute.
func (f *fullCluster) takeLastBytes() {
	if small := f.withSmallBallast(); len(small) > 0 {
		require.NotContains(f.t, small, f.leader().id, "ordinary packing leaves the leader's ballast whole")
		require.Len(f.t, small, 1, "ordinary packing leaves the ballast of a majority whole")
		f.t.Logf("%s has used its ballast", small[0])
		time.Sleep(time.Minute)
		require.Empty(f.t, f.withSmallBallast(), "a follower takes its ballast back")
	}
	for _, n := range f.up() {
		f.setFree(n, 0)
	}
}

func manyTopics() (topics []string) {
	for i := range 48 {
		topics = append(topics, fmt.Sprint("t", i))
	}
	return topics
}

func TestDeletingFreesAFullDisk(t *testing.T) {
	suite.Join(t, "heavy")
	t.Parallel()
	for name, data := range map[string]struct {
		format int
		topics []string
	}{
		"log": {entry.FormatTopics, []string{"big"}}, "own packs": {replica.Format, []string{"big"}}, "shared packs": {replica.Format, manyTopics()},
	} {
		for i := range 8 {
			nodes, isTrim, isLastByte := 1+i&2, i&1 != 0, i&4 != 0
			t.Run(fmt.Sprintf("%s,nodes=%d,trim=%t,lastByte=%t", name, nodes, isTrim, isLastByte), func(t *testing.T) {
				testutil.Bubble(t, func(t *testing.T) {
					f := bootFull(t, nodes, data.format)
					_ = f.fill(data.topics...)
					if isLastByte {
						f.takeLastBytes()
					}
					l, lowest := f.leader().r, record.Offset(len(f.written[data.topics[0]])-2)
					require.NoError(t, l.Upgrade(t.Context()))
					for _, topic := range data.topics {
						if isTrim {
							require.NoError(t, l.TrimTopic(t.Context(), topic, 0, lowest))
						} else {
							require.NoError(t, l.DeleteTopic(t.Context(), topic, 0))
						}
					}
					f.requireResumed()
					if isTrim {
						f.written.requireOn(f.cluster, data.topics[0], lowest)
					}
					for _, n := range f.up() {
						require.Less(t, n.r.Log().Stats().Bytes+n.r.Topics().Packs.Size(), int64(5*diskSegment), n.id)
					}
				})
			})
		}
	}
}

// Each shared pack loses less than a tenth.
func TestTrimmingSmallTopicsFreesAFullDisk(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		f := bootFull(t, 1, replica.Format)
		require.ErrorContains(t, f.fill(manyTopics()...), "the leader lacks ")
		f.setFree(f.leader(), fullReserve-f.leader().r.Log().Stats().Unused)
		for _, topic := range manyTopics()[:4] {
			require.NoError(t, f.leader().r.TrimTopic(t.Context(), topic, 0, record.Offset(len(f.written[topic]))))
		}
		f.requireResumed()
	})
}

// The log is ten times as large as the free space, and has no checkpoint. A follower misses the first flushes.
func TestAFullDiskMigratesSegmentBySegment(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		f := bootFull(t, 3, entry.FormatTopics)
		_ = f.fill("big")
		for _, n := range f.up() {
			f.setFree(n, 3*diskSegment/2)
		}
		f.partition(f.followers()[0])
		require.NoError(t, f.leader().r.Upgrade(t.Context()))
		time.Sleep(5 * time.Second)
		f.heal()
		time.Sleep(time.Minute)
		f.written.requireOn(f.cluster, "big", 0)
		for _, n := range f.up() {
			require.LessOrEqual(t, n.r.Stats().Segments, 2, n.id)
			n.losePower(1)
			n.start()
		}
		time.Sleep(10 * time.Second)
		f.awaitEqual()
		f.written.requireOn(f.cluster, "big", 0)
	})
}

// The followers can take less than a segment, so the leader packs nothing, though it has the space.
func TestTheErrorNamesWhatPackingLacks(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		f := bootFull(t, 3, entry.FormatTopics)
		l := f.leader().r
		for st := l.Log().Stats(); st.Segments < 12 || st.Spare; st = l.Log().Stats() {
			require.Nil(t, f.put(100, "keep"))
			require.Nil(t, f.put(4<<10, "big"))
		}
		f.settle()
		for _, n := range f.followers() {
			f.setFree(n, 0)
		}
		require.NoError(t, l.Upgrade(t.Context()))
		time.Sleep(10 * time.Second)
		low := f.put(1, "keep")
		require.Regexp(t, `packing needs \d.* more .* trim or delete topic "big"`, low.Error())
		require.Contains(t, l.Packer().Status().Failure, "no task fits")
		require.Zero(t, l.Topics().Packs.Size())
		require.NoError(t, l.DeleteTopic(t.Context(), low.Holder, 0))
		f.requireResumed()
		require.Empty(t, l.Packer().Status().Failure)
	})
}

// The follower has no space for the records before the swap. The leader's log is held, so no checkpoint helps it.
func TestAFullFollowerRemovesPacksBeforeItReachesTheSwap(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		f := bootFull(t, 3, replica.Format)
		l, full := f.leader(), f.followers()[0]
		for _, q := range f.quota {
			q.Outside(0)
		}
		for range 80 {
			require.Nil(t, f.put(16<<10, "big"))
		}
		time.Sleep(70 * time.Second)
		defer l.r.Topics().Holds.Hold().Release()
		for range 200 {
			f.setFree(full, 0)
			require.Nil(t, f.put(1<<10, "keep"))
		}
		for range 100 {
			f.setFree(full, 0)
			time.Sleep(100 * time.Millisecond)
		}
		require.Less(t, full.r.Stats().Next, l.r.Stats().Next)
		require.NoError(t, l.r.TrimTopic(t.Context(), "big", 0, 80))
		f.requireResumed()
	})
}

func TestASmallFollowerIsNotFilledAndStopsNoMerge(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		f := bootFull(t, 3, replica.Format)
		for _, q := range f.quota {
			q.Outside(0)
		}
		write := func(runs int) {
			for range runs {
				require.Nil(t, f.put(500, append(manyTopics(), "keep")...))
				time.Sleep(7 * time.Second)
			}
		}
		write(14)
		l, low, joiner := f.leader().r, f.followers()[0], f.startBound(nodeID(4), testCluster)
		time.Sleep(70 * time.Second)
		f.setFree(low, 2*diskSegment)
		f.setFree(joiner, fullReserve+2*diskSegment)
		require.NoError(t, l.AddNonvoter(t.Context(), joiner.id))
		write(3)
		require.Less(t, len(l.Topics().View().Runs), 5, "merged")
		last := l.Topics().View().Last
		time.Sleep(time.Minute)
		require.Equal(t, last, l.Topics().View().Last, "the leader rests")
		for _, n := range []*node{low, joiner} {
			require.NotEmpty(t, n.r.Packer().Status().Missing)
			require.Greater(t, n.r.Stats().DiskFree, uint64(fullReserve/2))
			require.Equal(t, l.Stats().Next, n.r.Stats().Next)
			f.quota[n.id].Outside(0)
		}
		f.requireResumed()
	})
}
