package replica_test

import (
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/faultfs"
	"github.com/logd-io/logd/internal/testutil/suite"
)

// produceWithSlowSyncs produces for a minute on a cluster in which some disks take the given time to sync. It returns
// the number of records and of new terms, and the longest produce.
func produceWithSlowSyncs(t *testing.T, heartbeat, sync time.Duration, leader bool, followers int) (records int, terms uint64, longest time.Duration) {
	testutil.Bubble(t, func(t *testing.T) {
		switches := map[string]*faultfs.Switch{}
		for i := range 3 {
			switches[nodeID(i+1)] = new(faultfs.Switch)
		}
		c := boot(t, 3, func(cfg *replica.Config) {
			cfg.Heartbeat = heartbeat
			cfg.FS = faultfs.Wrap(cfg.FS, faultfs.When(
				faultfs.All(switches[cfg.ID].On, faultfs.Is(faultfs.Sync, faultfs.SyncDir)),
				func(faultfs.Op) (int, error) { time.Sleep(sync); return -1, nil }))
		})
		l := c.leader()
		for i := range 3 {
			switch n := c.node(nodeID(i + 1)); {
			case n == l:
				switches[n.id].Set(leader)
			case followers > 0:
				followers--
				switches[n.id].Set(true)
			}
		}
		term := l.r.View().Term
		begin := time.Now()
		for ; time.Since(begin) < time.Minute; records++ {
			at := time.Now()
			c.produce([16]byte{1}, uint64(records), fmt.Sprintf("record %d", records))
			longest = max(longest, time.Since(at))
			time.Sleep(100 * time.Millisecond)
		}
		terms = c.leader().r.View().Term - term
		c.requireNumbered(records)
		c.close()
	})
	return records, terms, longest
}

// Slow disks cost only time. A leader is not deposed because its own disk or one follower's is slow. If two of
// three disks are slower than the lease, the others cannot distinguish that from a lost leader, and the
// heartbeat has to be longer.
func TestSlowSyncs(t *testing.T) {
	suite.Join(t, "heavy")
	t.Parallel()
	for name, tc := range map[string]struct {
		heartbeat, sync time.Duration
		leader          bool
		followers       int
		noElection      bool // no election
	}{
		"one follower, 200 ms":            {300 * time.Millisecond, 200 * time.Millisecond, false, 1, true},
		"one follower, 500 ms":            {300 * time.Millisecond, 500 * time.Millisecond, false, 1, true},
		"leader, 200 ms":                  {300 * time.Millisecond, 200 * time.Millisecond, true, 0, true},
		"leader, 500 ms":                  {300 * time.Millisecond, 500 * time.Millisecond, true, 0, true},
		"all, 50 ms":                      {300 * time.Millisecond, 50 * time.Millisecond, true, 2, true},
		"all, 200 ms, a heartbeat of 1 s": {time.Second, 200 * time.Millisecond, true, 2, true},
		"both followers, 200 ms":          {300 * time.Millisecond, 200 * time.Millisecond, false, 2, true},
		"all, 500 ms, a heartbeat of 2 s": {2 * time.Second, 500 * time.Millisecond, true, 2, true},
	} {
		t.Run(name, func(t *testing.T) {
			records, terms, longest := produceWithSlowSyncs(t, tc.heartbeat, tc.sync, tc.leader, tc.followers)
			t.Logf("%d records in a minute, the slowest in %v, %d new terms", records, longest, terms)
			require.Positive(t, records)
			if tc.noElection {
				require.Zero(t, terms)
			}
		})
	}
}

// I14: a follower whose disk fails stops, and on a healthy disk comes back with all records. Its leader notices
// only its absence.
func TestAFollowersDiskFails(t *testing.T) {
	t.Parallel()
	for name, tc := range diskFaults(map[string]diskFault{
		"preallocation": {faultfs.All(faultfs.Is(faultfs.Allocate), isSegment), faultfs.Fail(syscall.EIO)},
		"durable end":   {faultfs.All(faultfs.Is(faultfs.Write), faultfs.Name("durable-end")), faultfs.Fail(syscall.EIO)},
		"checkpoint":    {faultfs.All(faultfs.Is(faultfs.Rename), faultfs.Name("*.ckp.tmp")), faultfs.Fail(syscall.EIO)},
	}) {
		t.Run(name, func(t *testing.T) {
			testutil.Bubble(t, func(t *testing.T) {
				switches := map[string]*faultfs.Switch{}
				for i := range 3 {
					switches[nodeID(i+1)] = new(faultfs.Switch)
				}
				c := boot(t, 3, func(cfg *replica.Config) {
					cfg.Heartbeat = 300 * time.Millisecond
					cfg.SegmentBytes, cfg.CacheBytes, cfg.CheckpointEntries = 4096, 2048, 16
					cfg.FS = faultfs.Wrap(cfg.FS, faultfs.When(faultfs.All(switches[cfg.ID].On, tc.when), tc.then))
				})
				c.produce([16]byte{1}, 0, "record 0")
				l := c.leader()
				n := c.others(l)[0]
				term := l.r.View().Term
				switches[n.id].Set(true)
				for i := 1; i < 150; i++ {
					c.produce([16]byte{1}, uint64(i), fmt.Sprintf("record %d", i))
				}
				var fatal *replica.FatalError
				require.ErrorAs(t, <-n.ended, &fatal)
				require.Equal(t, term, l.r.View().Term)
				r := n.detach()
				_ = r.Close() // on a broken disk
				switches[n.id].Set(false)
				n.fs = n.fs.Crash(7)
				n.start()
				c.awaitEqual()
				c.requireNumbered(150)
				c.close()
			})
		})
	}
}
