package replica_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/pkg/replica"
	"github.com/logd-io/logd/pkg/vfs/memfs"
)

// hasLeaderWithin reports whether one of the running nodes leads before d is over.
func (c *cluster) hasLeaderWithin(d time.Duration) bool {
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
		for _, n := range c.up() {
			if n.r.View().IsLeader {
				return true
			}
		}
	}
	return false
}

// A node goes back to a disk whose last entry was never committed. The leader's entries replace that entry, and
// the node still waits for the later entries that it had acknowledged.
func TestAnOldTailIsReplaced(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		c := newCluster(t, nil)
		net := pathsOf(c)
		c.bootSettled(3)
		old := c.leader()
		rest := c.others(old)
		c.partition(old)
		common := old.r.Log().Last()
		_, err := old.r.Submit(replica.Batch{Producer: [16]byte{9}, Owner: 1, Count: 1, Records: replica.Framed("never committed"), Timestamp: 1})
		require.NoError(t, err)
		c.eventually(func() bool { return old.r.Log().Last() > common }, "it is stored")
		before := old.fs.Kill()
		tail, err := old.r.Log().Entry(common + 1)
		require.NoError(t, err)
		c.eventually(func() bool { return rest[0].r.View().IsLeader || rest[1].r.View().IsLeader }, "the others elect a leader")
		c.heal()
		time.Sleep(5 * time.Second)
		whole, late := rest[0], rest[1]
		if !whole.r.View().IsLeader {
			whole, late = late, whole
		}
		_ = late.stop()
		for i := range byte(16) { // too much for one RPC
			c.produce([16]byte{20 + i}, 0, string(make([]byte, 1<<20-100)))
		}
		old.awaitNext(26)
		time.Sleep(5 * time.Second)
		replaced := func() bool {
			e, err := old.r.Log().Entry(common + 1)
			return err == nil && e.Term != tail.Term
		}
		c.goesBackAndGetsSome(net, old, before, whole, late, replaced)
	})
}

// As in TestAnOldTailIsReplaced, but a checkpoint replaces the node's whole log.
func TestAnOldLogIsReplacedByACheckpoint(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		c := newCluster(t, func(cfg *replica.Config) { cfg.CheckpointEntries, cfg.SegmentBytes = 8, 4096 })
		net := pathsOf(c)
		c.boot(3)
		c.produce([16]byte{1}, 0, numbered(0, 10)...)
		whole := c.leader()
		c.awaitNext(10)
		rest := c.others(whole)
		old, late := rest[0], rest[1]
		time.Sleep(5 * time.Second)
		before, last := old.fs.Kill(), old.r.Log().Last()
		for i := 10; i < 60; i++ {
			c.produce([16]byte{1}, uint64(i), numbered(i, i+1)...)
			synctest.Wait() // a checkpoint is taken before the next record, if one is due
		}
		late.awaitNext(60)
		require.NoError(t, whole.r.SetLowest(t.Context(), 50))
		c.eventually(func() bool { return whole.r.Log().Start().Index > last }, "the leader's log begins later")
		_ = late.stop()
		for i := 60; i < 90; i++ {
			c.produce([16]byte{1}, uint64(i), numbered(i, i+1)...)
		}
		old.awaitNext(90)
		time.Sleep(5 * time.Second)
		c.goesBackAndGetsSome(net, old, before, whole, late, func() bool { return old.r.Log().Start().Index > last })
	})
}

// goesBackAndGetsSome starts the node "old" on an earlier disk, and lets it catch up from the node "whole" until
// enough() returns true. Then "whole" stops again, and no node may lead until it is back.
func (c *cluster) goesBackAndGetsSome(net *paths, old *node, before *memfs.FS, whole, late *node, enough func() bool) {
	_ = old.stop()
	_ = whole.stop()
	old.fs = before
	old.start()
	net.lose(whole, old, func([]byte) bool { return enough() })
	whole.start()
	c.eventually(enough, "the leader's entries take the place of old ones")
	_ = whole.stop()
	late.start()
	require.False(c.t, c.hasLeaderWithin(time.Minute), "a node leads without acknowledged records")
	net.lose(whole, old, nil)
	whole.start()
	require.True(c.t, c.hasLeaderWithin(time.Minute), "with the whole one there is a leader")
	c.close()
}
