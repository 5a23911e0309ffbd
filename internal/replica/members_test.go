package replica_test

import (
	"context"
	"errors"
	"syscall"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/state/identity"
	"github.com/logd-io/logd/internal/replica/store/datadir"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/faultfs"
	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

func TestNodeIDsAreDurableAndWellFormed(t *testing.T) {
	fs := memfs.New()
	id, err := datadir.LoadNodeID(fs, "data", "storage-1")
	require.NoError(t, err)
	require.Equal(t, "storage-1", identity.NameOf(id))
	repeated, err := datadir.LoadNodeID(fs.Crash(1), "data", "storage-1")
	require.NoError(t, err)
	require.Equal(t, id, repeated, "the id survives a crash")
	other, err := datadir.LoadNodeID(memfs.New(), "data", "storage-1")
	require.NoError(t, err)
	require.NotEqual(t, id, other, "a wiped directory is a new node")
	for _, bad := range []string{"", "x", "x.0", ".00000000", "x.0000000g", "x.ABCDEF00"} {
		require.Empty(t, identity.NameOf(bad), bad)
	}
	_, err = datadir.LoadNodeID(fs, "data", "")
	require.Error(t, err)
	for _, kind := range []faultfs.Kind{faultfs.List, faultfs.Open, faultfs.Read, faultfs.Size} {
		faulty := faultfs.Wrap(fs, faultfs.When(faultfs.Is(kind), faultfs.Fail(syscall.EIO)))
		got, err := datadir.LoadNodeID(faulty, "data", "storage-1")
		require.True(t, err != nil || got == id, "%s fails: %s instead of %s", kind, got, id)
	}
	repeated, err = datadir.LoadNodeID(fs, "data", "storage-1")
	require.NoError(t, err)
	require.Equal(t, id, repeated, "a read error does not change the node's id")
}

func TestANameBelongsToOneID(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		c := boot(t, 3, nil)
		l := c.leader()
		ctx := context.Background()
		var taken apierr.Invalid
		require.ErrorAs(t, l.r.AddNonvoter(ctx, "n2.ffffffff"), &taken)
		require.Contains(t, taken.Why, "already belongs to node "+nodeID(2))
		require.ErrorAs(t, l.r.AddVoter(ctx, "n2.ffffffff"), &taken)
		var invalid *record.InvalidError
		require.ErrorAs(t, l.r.AddNonvoter(ctx, "n9"), &invalid)
		require.NoError(t, l.r.AddNonvoter(ctx, nodeID(2)), "adding a voter as a non-voter does nothing")
		require.Len(t, l.r.Peers(), 3)

		removed := c.node(nodeID(2))
		if removed == l {
			removed = c.node(nodeID(3))
		}
		require.NoError(t, removed.stop())
		require.NoError(t, l.r.RemovePeer(ctx, removed.id))
		require.NoError(t, l.r.Promote(ctx, removed.id))
		require.Len(t, l.r.Peers(), 2, "a late promotion does not add a removed node")
		fresh := c.startBound(identity.NameOf(removed.id)+".ffffffff", testCluster)
		require.NoError(t, l.r.AddNonvoter(ctx, fresh.id))
		c.produce([16]byte{1}, 0, "a")
		fresh.awaitNext(1)
		fresh.await("peers", func(v replica.View) bool {
			for _, p := range v.Peers {
				if p == (replica.Peer{ID: fresh.id}) {
					return true
				}
			}
			return false
		})
		for _, n := range c.others(l) {
			var notLeader *replica.NotLeaderError
			require.ErrorAs(t, n.r.RemovePeer(ctx, l.id), &notLeader)
		}
	})
}

func TestALeaderThatRemovesItselfStops(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		c := boot(t, 3, nil)
		l := c.leader()
		c.produce([16]byte{1}, 0, "a")
		_ = l.r.RemovePeer(context.Background(), l.id) // it may stop before it can answer
		require.ErrorIs(t, <-l.ended, replica.ErrRaftStopped)
		r := l.detach()
		require.NoError(t, r.Close())
		c.produce([16]byte{1}, 1, "b")
	})
}

func TestBind(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		c := newCluster(t, nil)
		n := c.add(nodeID(1))
		n.start()
		var mismatch *identity.MismatchError
		var invalid *record.InvalidError
		require.ErrorAs(t, n.r.Bind("not a uuid"), &invalid)
		require.NoError(t, n.r.Bind(testCluster))
		require.NoError(t, n.r.Bind(testCluster))
		require.ErrorAs(t, n.r.Bind("11111111-0000-4000-8000-000000000000"), &mismatch)
		require.False(t, n.r.HasState())
		n.losePower(3)
		n.start()
		require.Equal(t, testCluster, n.r.View().ClusterID)
		require.ErrorAs(t, n.r.Bootstrap(context.Background(), "11111111-0000-4000-8000-000000000000", []string{n.id}), &mismatch)
		require.ErrorAs(t, n.r.Bootstrap(context.Background(), testCluster, []string{nodeID(2)}), &invalid)
		require.NoError(t, n.r.Bootstrap(context.Background(), testCluster, []string{n.id}))
		require.True(t, n.r.HasState())
		require.ErrorIs(t, n.r.Bootstrap(context.Background(), testCluster, []string{n.id}), replica.ErrHasState)
		require.Equal(t, n.id, c.leader().id)
	})
}

// After a crash at any operation inside Bootstrap, the node can run Bootstrap again.
func TestBootstrapCrashesAnywhere(t *testing.T) {
	suite.Join(t, "heavy")
	c := newCluster(t, nil)
	n := c.add(nodeID(1))
	r := n.open()
	n.fs.Record()
	require.NoError(t, r.Bootstrap(context.Background(), testCluster, []string{n.id}))
	require.NoError(t, r.Close())
	whole := n.fs
	repeated := 0
	for op := range whole.Ops() + 1 {
		for seed := range uint64(3) {
			n.fs = whole.CrashAt(op, seed)
			r := n.open()
			if !r.HasState() {
				repeated++
				require.NoError(t, r.Bootstrap(context.Background(), testCluster, []string{n.id}))
			}
			require.True(t, r.HasState())
			var l raft.Log
			require.NoError(t, r.Store().GetLog(1, &l))
			require.Equal(t, raft.LogConfiguration, l.Type)
			require.NoError(t, r.Close())
		}
	}
	require.NotZero(t, repeated)
	n.fs = whole
	n.start()
	require.Equal(t, n.id, c.leader().id)
}

// I14: after a failed sync the node answers nothing more, and Run returns the fault. The others continue and
// lose no record.
func TestAFailedSyncEndsTheNode(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		failing := make(chan struct{})
		broken := errors.New("disk broken")
		rule := faultfs.When(faultfs.All(faultfs.Is(faultfs.Sync), func(faultfs.Op) bool { return wait.IsClosed(failing) }), faultfs.Fail(broken))
		c := boot(t, 3, func(cfg *replica.Config) {
			if cfg.ID == nodeID(1) {
				cfg.FS = faultfs.Wrap(cfg.FS, rule)
			}
		})
		n := c.node(nodeID(1))
		for i := range 10 {
			c.produce([16]byte{1}, uint64(i), "before")
		}
		close(failing)
		for i := range 10 {
			c.produce([16]byte{1}, uint64(10+i), "after")
		}
		var fatal *replica.FatalError
		err := <-n.ended
		require.ErrorAs(t, err, &fatal)
		require.ErrorIs(t, err, broken)
		r := n.detach()
		_, err = r.Submit(batchOf("x"))
		require.Error(t, err)
		_ = r.Close() // a failed log may report the fault again
		require.Equal(t, uint64(20), c.leader().r.Log().Visible())
	})
}

// Only one replica may own a data directory.
func TestTheDirectoryIsLocked(t *testing.T) {
	c := newCluster(t, nil)
	n := c.add(nodeID(1))
	r := n.open()
	_, err := replica.Open(replica.Config{ID: n.id, FS: n.fs, Dir: "data"})
	require.ErrorContains(t, err, "lock")
	require.NoError(t, r.Close())
	require.NoError(t, r.Close())
	require.ErrorIs(t, r.Run(context.Background()), replica.ErrClosed)
}

// I24: a leader drops a configuration that its full disk refused. Raft alone would keep it, because Raft
// applies a configuration before storing it.
func TestARefusedConfigurationIsForgotten(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		for records := 0; ; records++ { // until the configuration is the entry that needs a new segment
			if refusedConfiguration(t, records) {
				return
			}
		}
	})
}

// refusedConfiguration appends records to a cluster of one whose disk has room for one segment, and then adds a
// node. It reports whether the disk refused that configuration.
func refusedConfiguration(t *testing.T, records int) bool {
	full := &faultfs.Switch{}
	c := newCluster(t, func(cfg *replica.Config) {
		cfg.SegmentBytes = 4096
		cfg.FS = faultfs.Wrap(cfg.FS, faultfs.When(faultfs.All(full.On, needsSpace), faultfs.Fail(syscall.ENOSPC)))
	})
	n := c.add(nodeID(1))
	n.start()
	defer func() { require.NoError(t, n.stop()) }()
	require.NoError(t, n.r.Bootstrap(t.Context(), testCluster, []string{n.id}))
	c.leader()
	full.Set(true)
	for i := range records {
		c.produce([16]byte{1}, uint64(i), "x")
	}
	err := n.r.AddNonvoter(t.Context(), nodeID(9))
	if err == nil {
		return false
	}
	full.Set(false)
	c.leader()
	c.produce([16]byte{1}, uint64(records), "after")
	require.Len(t, n.r.Peers(), 1)
	require.NoError(t, n.r.AddNonvoter(t.Context(), nodeID(9)))
	require.Len(t, n.r.Peers(), 2)
	return true
}
