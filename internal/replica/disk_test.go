package replica_test

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/faultfs"
)

// bootWithFaultyLeader returns a cluster, its leader and a switch. While the switch is set, the leader's disk applies
// the given action to every operation that matches the predicate.
func bootWithFaultyLeader(t *testing.T, when faultfs.Predicate, then faultfs.Action) (c *cluster, n *node, on *faultfs.Switch) {
	switches := map[string]*faultfs.Switch{}
	for i := 1; i <= 3; i++ {
		switches[nodeID(i)] = new(faultfs.Switch)
	}
	c = boot(t, 3, func(cfg *replica.Config) {
		cfg.Heartbeat = 300 * time.Millisecond
		cfg.SegmentBytes, cfg.CacheBytes, cfg.CheckpointEntries = 4096, 2048, 16
		cfg.FS = faultfs.Wrap(cfg.FS, faultfs.When(faultfs.All(switches[cfg.ID].On, when), then))
	})
	for i := range 20 {
		c.produce([16]byte{1}, uint64(i), fmt.Sprintf("record %d", i))
	}
	n = c.leader()
	return c, n, switches[n.id]
}

// isSegment matches the name under which a segment's file was opened.
var isSegment = faultfs.Name("*.free")

type diskFault struct {
	when faultfs.Predicate
	then faultfs.Action
}

// diskFaults returns the faults that are tried on both leaders and followers, plus the given ones.
func diskFaults(more map[string]diskFault) map[string]diskFault {
	faults := map[string]diskFault{
		"write":              {faultfs.All(faultfs.Is(faultfs.Write), isSegment), faultfs.Fail(syscall.EIO)},
		"short write":        {faultfs.All(faultfs.Is(faultfs.Write), isSegment), faultfs.Short(30, io.ErrShortWrite)},
		"silent short write": {faultfs.All(faultfs.Is(faultfs.Write), isSegment), faultfs.Short(30, nil)},
		"sync":               {faultfs.All(faultfs.Is(faultfs.Sync), isSegment), faultfs.Fail(syscall.EIO)},
		"roll":               {faultfs.All(faultfs.Is(faultfs.Rename), isSegment), faultfs.Fail(syscall.EIO)},
		"directory":          {faultfs.Is(faultfs.SyncDir), faultfs.Fail(syscall.EIO)},
		"offset index":       {faultfs.All(faultfs.Is(faultfs.Write), faultfs.Name("*.off")), faultfs.Fail(syscall.EIO)},
	}
	maps.Copy(faults, more)
	return faults
}

// I14: the leader stops if any part of a write fails, and the others continue. On a healthy disk it comes back
// with all records.
func TestALeadersDiskFails(t *testing.T) {
	t.Parallel()
	for name, tc := range diskFaults(map[string]diskFault{
		"full during a write":    {faultfs.All(faultfs.Is(faultfs.Write), isSegment), faultfs.Fail(syscall.ENOSPC)},
		"checkpoint":             {faultfs.All(faultfs.Is(faultfs.Sync), faultfs.Name("*.ckp.tmp")), faultfs.Fail(syscall.EIO)},
		"sync of the offsets":    {faultfs.All(faultfs.Is(faultfs.Sync), faultfs.Name("*.off")), faultfs.Fail(syscall.EIO)},
		"everything but reading": {faultfs.Is(faultfs.Write, faultfs.Sync, faultfs.Create, faultfs.Rename, faultfs.Remove, faultfs.SyncDir, faultfs.Truncate, faultfs.Allocate), faultfs.Fail(syscall.EIO)},
	}) {
		t.Run(name, func(t *testing.T) {
			testutil.Bubble(t, func(t *testing.T) {
				c, n, on := bootWithFaultyLeader(t, tc.when, tc.then)
				on.Set(true)
				for i := 20; i < 150; i++ {
					c.produce([16]byte{1}, uint64(i), fmt.Sprintf("record %d", i))
				}
				var fatal *replica.FatalError
				require.ErrorAs(t, <-n.ended, &fatal)
				r := n.detach()
				_ = r.Close() // may fail, since the disk is broken
				on.Set(false)
				n.fs = n.fs.Crash(7)
				n.start()
				c.requireNumbered(150)
				c.close()
			})
		})
	}
}

// A leader whose disk is full gives up leadership but keeps running. Once it has space again, it catches up.
func TestALeadersDiskIsFull(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		c, n, on := bootWithFaultyLeader(t, faultfs.Is(faultfs.Create, faultfs.Allocate), faultfs.Fail(syscall.ENOSPC))
		on.Set(true)
		begin := time.Now()
		for i := 20; i < 250; i++ {
			c.produce([16]byte{1}, uint64(i), fmt.Sprintf("record %d", i))
		}
		c.eventually(func() bool { return n.r.Stats().RefusesRecords }, "the node reports that it refuses records")
		t.Logf("230 records in %v", time.Since(begin))
		require.Less(t, time.Since(begin), 30*time.Second)
		select {
		case err := <-n.ended:
			require.Fail(t, "a full disk stopped the node", "%v", err)
		default:
		}
		on.Set(false)
		c.requireNumbered(250)
		require.False(t, n.r.Stats().RefusesRecords)
		require.False(t, errors.Is(n.stop(), syscall.ENOSPC))
		c.close()
	})
}
