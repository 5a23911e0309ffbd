package replica_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/memfs"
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
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		c := newCluster(t, nil)
		net := newLossyNet(c)
		c.bootSettled(3)
		restored := c.leader()
		rest := c.others(restored)
		c.partition(restored)
		common := restored.r.Log().Last()
		_, err := restored.r.Submit(replica.WithRecords(replica.Batch{Sequence: replica.Sequence{Producer: [16]byte{9}, PrincipalHash: 1}, Count: 1, Timestamp: 1}, replica.Framed("never committed")))
		require.NoError(t, err)
		c.eventually(func() bool { return restored.r.Log().Last() > common }, "the old leader stores the entry")
		before := restored.fs.Kill()
		tail, err := restored.r.Log().Entry(common + 1)
		require.NoError(t, err)
		c.eventually(func() bool { return rest[0].r.View().IsLeader || rest[1].r.View().IsLeader }, "the others elect a leader")
		c.heal()
		time.Sleep(5 * time.Second)
		complete, lagging := rest[0], rest[1]
		if !complete.r.View().IsLeader {
			complete, lagging = lagging, complete
		}
		_ = lagging.stop()
		for i := range byte(16) { // too much for one RPC
			c.produce([16]byte{20 + i}, 0, string(make([]byte, 1<<20-100)))
		}
		restored.awaitNext(26)
		time.Sleep(5 * time.Second)
		replaced := func() bool {
			e, err := restored.r.Log().Entry(common + 1)
			return err == nil && e.Term != tail.Term
		}
		c.restoreAndCatchUpPartly(net, restored, before, complete, lagging, replaced)
	})
}

// As in TestAnOldTailIsReplaced, but a checkpoint replaces the node's whole log.
func TestAnOldLogIsReplacedByACheckpoint(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		c := newCluster(t, func(cfg *replica.Config) { cfg.CheckpointEntries, cfg.SegmentBytes = 8, 4096 })
		net := newLossyNet(c)
		c.boot(3)
		c.produce([16]byte{1}, 0, numbered(0, 10)...)
		complete := c.leader()
		c.awaitNext(10)
		rest := c.others(complete)
		restored, lagging := rest[0], rest[1]
		time.Sleep(5 * time.Second)
		before, last := restored.fs.Kill(), restored.r.Log().Last()
		for i := 10; i < 60; i++ {
			c.produce([16]byte{1}, uint64(i), numbered(i, i+1)...)
			synctest.Wait() // a checkpoint is taken before the next record, if one is due
		}
		lagging.awaitNext(60)
		require.NoError(t, complete.r.SetLowest(t.Context(), 50))
		c.eventually(func() bool { return complete.r.Log().Start().Index > last }, "the leader's log begins later")
		_ = lagging.stop()
		for i := 60; i < 90; i++ {
			c.produce([16]byte{1}, uint64(i), numbered(i, i+1)...)
		}
		restored.awaitNext(90)
		time.Sleep(5 * time.Second)
		c.restoreAndCatchUpPartly(net, restored, before, complete, lagging, func() bool { return restored.r.Log().Start().Index > last })
	})
}

// restoreAndCatchUpPartly starts the node "restored" on an earlier disk, and lets it catch up from the node "complete"
// until enough() returns true. Then "complete" stops again, and no node may lead until it is back.
func (c *cluster) restoreAndCatchUpPartly(net *lossyNet, restored *node, before *memfs.FS, complete, lagging *node, enough func() bool) {
	_ = restored.stop()
	_ = complete.stop()
	restored.fs = before
	lagging.start()
	restored.start()
	time.Sleep(time.Second) // the restored node votes only after every voter has responded
	_ = lagging.stop()
	net.drop(complete, restored, func([]byte) bool { return enough() })
	complete.start()
	c.eventually(enough, "the leader's entries replace the old ones")
	_ = complete.stop()
	lagging.start()
	require.False(c.t, c.hasLeaderWithin(time.Minute), "a node leads without acknowledged records")
	net.drop(complete, restored, nil)
	complete.start()
	require.True(c.t, c.hasLeaderWithin(time.Minute), "a node leads once the node with all records is back")
	c.close()
}
