package replica_test

import (
	"context"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/state/identity"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/pkg/apierr"
)

const replicaID = "far.r0000001"

// addReadReplica starts the node replicaID, and waits until it is ready.
func (c *cluster) addReadReplica() *node {
	c.t.Helper()
	n := c.startBound(replicaID, testCluster)
	require.NoError(c.t, c.leader().r.AddNonvoter(c.t.Context(), n.id))
	n.await("ready", func(v replica.View) bool { return v.Ready })
	return n
}

// I42.
func TestAReadReplicaNeverVotes(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		c := boot(t, 3, nil)
		followers := c.followers()
		far := c.addReadReplica()
		l := c.leader().r
		require.ErrorContains(t, l.Promote(t.Context(), far.id), "never votes")
		require.ErrorContains(t, l.AddVoter(t.Context(), far.id), "never votes")
		require.Error(t, l.Transfer(t.Context(), far.id))
		require.Contains(t, l.Peers(), replica.Peer{ID: far.id})
		other := c.add("other.r0000002")
		other.start()
		require.ErrorContains(t, other.r.Bootstrap(t.Context(), testCluster, []string{other.id}), "never votes")

		// The leader and the replica are two of four nodes, and would be two of three if it stood in for a voter.
		for _, n := range followers {
			c.partition(n)
		}
		pending, err := l.Submit(batchOf("a record"))
		require.NoError(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err = l.ReadIndex(ctx)
		require.ErrorAs(t, err, new(*replica.NotLeaderError))
		_, err = pending.Result()
		require.ErrorIs(t, err, apierr.OutcomeUnknown{})
		require.Zero(t, far.r.Stats().Next)
		c.requireNoLeader()
	})
}

// commitTime returns the mean time of many commits, one after another.
func (c *cluster) commitTime() time.Duration {
	const commits = 200
	l := c.leader().r
	began := time.Now()
	for range commits {
		pending, err := l.Submit(batchOf("a record"))
		require.NoError(c.t, err)
		_, err = pending.Result()
		require.NoError(c.t, err)
	}
	return time.Since(began) / commits
}

// The voters are a millisecond apart, in virtual time. A follower is down in the later cases, so a fourth voter would
// be part of every majority.
func TestWritesDoNotWaitForAReadReplica(t *testing.T) {
	t.Parallel()
	const near, distant = time.Millisecond, 200 * time.Millisecond
	testutil.Bubble(t, func(t *testing.T) {
		c := newCluster(t, nil)
		c.wrap = func(from, to string, conn net.Conn) net.Conn {
			if identity.IsReadReplica(from) || identity.IsReadReplica(to) {
				return slowConn{conn, distant}
			}
			return slowConn{conn, near}
		}
		c.bootSettled(3)
		follower := c.followers()[0]
		alone := c.commitTime()
		t.Logf("three voters: %v", alone)
		requireAsFast := func(what string) {
			took := c.commitTime()
			t.Logf("%s: %v", what, took)
			require.Less(t, took, alone*3/2, what)
		}

		far := c.addReadReplica()
		requireAsFast("with a distant replica")
		require.NoError(t, follower.stop())
		requireAsFast("and without a follower")
		require.NoError(t, far.stop())
		requireAsFast("with a dead replica")
		far.start()
		requireAsFast("while it catches up")
		c.awaitEqual()
	})
}

// silentConn loses what is written to it while isSilent is set, like a link to a machine that is off.
type silentConn struct {
	net.Conn
	isSilent *atomic.Bool
}

func (c silentConn) Write(b []byte) (int, error) {
	if c.isSilent.Load() {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

func TestASilentReadReplicaDelaysNoElection(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		var isSilent atomic.Bool
		c := newCluster(t, nil)
		c.wrap = func(_, _ string, conn net.Conn) net.Conn { return silentConn{conn, &isSilent} }
		c.bootSettled(1)
		voter := c.leader()
		restart := func() time.Duration {
			require.NoError(t, voter.stop())
			began := time.Now()
			voter.start()
			c.leader()
			return time.Since(began)
		}
		c.addReadReplica()
		isSilent.Store(true)
		require.LessOrEqual(t, restart(), 2*time.Second, "Raft waits for up to two heartbeat timeouts")
	})
}

func TestAFullReadReplicaStopsNoWriteAndCatchesUp(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		f := bootFull(t, 1, replica.Format)
		far := f.addReadReplica()
		f.setFree(far, 0)
		f.settle()
		for range 300 {
			require.Nil(t, f.put(2000, "keep"))
		}
		time.Sleep(10 * time.Second)
		l := f.leader().r
		require.True(t, far.r.Stats().DiskLow)
		require.Less(t, far.r.Stats().Next, l.Stats().Next)
		require.Zero(t, l.Stats().Packs.Unpacked, "packing goes on without it")

		f.quota[far.id].Outside(0)
		f.requireResumed()
	})
}

// S8.
func TestAnErasureWaitsForAReadReplica(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		const secret = "<users 1>"
		c, w := bootPacked(t, 3, nil), written{}
		far := c.addReadReplica()
		w.write(c, 2, "users")
		time.Sleep(10 * time.Second)
		c.partition(far)
		purge, err := c.leader().r.Erase(t.Context(), "users", manifest.Erase{Ranges: []manifest.Range{{From: 1, To: 2}}})
		require.NoError(t, err)
		require.NoError(t, c.leader().r.Transfer(t.Context(), ""))
		time.Sleep(5 * time.Minute)

		pending, err := c.leader().r.Unpurged(t.Context(), purge)
		require.NoError(t, err)
		require.Len(t, pending, 1)
		require.Contains(t, pending[far.id], "does not respond")
		holders := slices.DeleteFunc(c.up(), func(n *node) bool { return !n.hasOnDisk(secret) })
		require.Equal(t, []*node{far}, holders)

		c.heal()
		c.eventually(func() bool { return c.confirmsPurge(purge, secret) }, "purged")
	})
}
