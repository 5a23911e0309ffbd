package replica_test

import (
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/faultfs"
	"github.com/logd-io/logd/internal/wire/record"
)

// slowPacking is a cluster with small disks, whose producer is about three times as fast as its packing.
type slowPacking struct {
	diskCluster
	fails           faultfs.Switch
	ignoresThrottle bool
	values          []string
	longestDelay    time.Duration
	log             testutil.Log
}

func bootSlowPacking(t *testing.T, nodes int, disk int64) *slowPacking {
	s := &slowPacking{diskCluster: diskCluster{quota: map[string]*faultfs.Quota{}}}
	syncsPack := func(op faultfs.Op) bool { return op.Kind == faultfs.Sync && strings.Contains(op.Path, "/packs/") }
	s.cluster = bootPacked(t, nodes, func(cfg *replica.Config) {
		q, err := faultfs.NewQuota(cfg.FS, cfg.Dir, disk)
		require.NoError(t, err)
		s.quota[cfg.ID] = q
		cfg.Logger = hclog.New(&hclog.LoggerOptions{Output: &s.log})
		cfg.Reserve = diskReserve
		cfg.FS = faultfs.Wrap(q,
			faultfs.When(faultfs.All(s.fails.On, syncsPack), faultfs.Fail(syscall.EIO)),
			faultfs.When(syncsPack, func(faultfs.Op) (int, error) {
				time.Sleep(time.Second / time.Duration(min(nodes, 2))) // followers sync after the leader
				return -1, nil
			}))
	})
	return s
}

// produce appends that many bytes, as the server does.
func (s *slowPacking) produce(bytes int) error {
	value := strings.Repeat("x", 15<<10)
	l := s.leader().r
	for range bytes / len(value) {
		b := replica.Batch{Count: 1, Timestamp: time.Now().UnixNano(), Parts: []record.Part{{Topic: "t", Count: 1, Records: replica.Framed(value)}}}
		time.Sleep(40 * time.Millisecond)
		if !s.ignoresThrottle {
			s.longestDelay = max(s.longestDelay, s.delayOf(b.Parts[0]))
		}
		pending, err := l.Submit(b)
		if err != nil {
			return err
		}
		_, err = pending.Wait(s.t.Context())
		require.NoError(s.t, err)
		s.values = append(s.values, value)
	}
	return nil
}

func (s *slowPacking) delayOf(p record.Part) time.Duration {
	began := time.Now()
	s.leader().r.AwaitPacking(s.t.Context(), replica.ThrottledBytes([]record.Part{p}))
	return time.Since(began)
}

func (s *slowPacking) produceUntilThrottled() {
	for s.longestDelay == 0 {
		require.NoError(s.t, s.produce(diskSegment))
	}
}

func TestTheThrottleKeepsABacklogFromFillingTheDisks(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		// One member is down, and the other follower has far less space than the leader.
		s := bootSlowPacking(t, 3, 10*diskBytes)
		require.NoError(t, s.followers()[0].stop())
		s.quota[s.followers()[0].id].Outside(9 * diskBytes)
		require.NoError(t, s.produce(2*diskBytes))
		require.Positive(t, s.longestDelay)
		require.Less(t, s.longestDelay, time.Second)

		s.ignoresThrottle = true
		require.ErrorAs(t, s.produce(2*diskBytes), new(*replica.DiskLowError))
		time.Sleep(time.Minute)
		require.False(t, s.leader().r.Packer().IsThrottling())
		written{"t": s.values}.requireOn(s.cluster, "t", 0)
	})
}

func TestPackingBeginsBeforeABurstFillsTheFollowers(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		const leaderDisk, followerDisk = 1 << 30, 96 << 20
		quotas := make(map[string]*faultfs.Quota)
		c := bootPacked(t, 3, func(cfg *replica.Config) {
			q, err := faultfs.NewQuota(cfg.FS, cfg.Dir, leaderDisk)
			require.NoError(t, err)
			quotas[cfg.ID] = q
			cfg.FS = q
			cfg.Reserve = diskReserve
			cfg.SegmentBytes = 4 << 20
			cfg.FlushAge = time.Minute
		})
		for _, f := range c.followers() {
			quotas[f.id].Outside(leaderDisk - followerDisk)
		}
		l := c.leader().r
		records := replica.Framed(strings.Repeat("x", 256<<10))
		for range followerDisk * 2 / 3 / len(records) {
			time.Sleep(16 * time.Millisecond) // 16 MiB a second count as a burst
			pending, err := l.Submit(replica.Batch{Count: 1, Timestamp: time.Now().UnixNano(), Parts: []record.Part{{Topic: "t", Count: 1, Records: records}}})
			require.NoError(t, err)
			_, err = pending.Wait(t.Context())
			require.NoError(t, err)
		}
		require.NotZero(t, l.Topics().View().Packed)
	})
}

func TestTheThrottleWarnsWithoutFloodingTheLog(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		s := bootSlowPacking(t, 1, diskBytes)
		s.produceUntilThrottled()
		require.NoError(t, s.produce(4*diskSegment))
		require.Len(t, s.log.With("producers are limited"), 1)
	})
}

func TestTheThrottleSparesABurstThatFits(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		s := bootSlowPacking(t, 1, 4*diskBytes)
		require.NoError(t, s.produce(2*diskBytes))
		require.Zero(t, s.longestDelay)
	})
}

func TestTheThrottleSparesDeletions(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		s := bootSlowPacking(t, 1, diskBytes)
		s.produceUntilThrottled()
		s.delayOf(record.Part{Records: replica.Framed(strings.Repeat("x", 1<<20))})
		began := time.Now()
		tombstone := record.AppendToBatch(nil, record.Tombstone([]byte("key"), 1))
		s.delayOf(record.Part{Records: tombstone})
		require.NoError(t, s.leader().r.TrimTopic(t.Context(), "t", 0, 1))
		require.Less(t, time.Since(began), 100*time.Millisecond)
		require.Greater(t, s.delayOf(record.Part{Records: append(tombstone, replica.Framed("value")...)}), time.Second/2)
	})
}

func TestTheThrottleEndsIfFlushesFail(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		s := bootSlowPacking(t, 1, diskBytes)
		s.produceUntilThrottled()
		s.fails.Set(true)
		require.NoError(t, s.produce(8*diskSegment))
		time.Sleep(3 * time.Second)
		s.longestDelay = 0
		require.ErrorAs(t, s.produce(diskBytes), new(*replica.DiskLowError))
		require.Zero(t, s.longestDelay)
	})
}
