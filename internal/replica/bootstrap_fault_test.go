package replica_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
	"uuid"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/node/bootstrap"
	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/consensus/raftstore"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/testutil/faultfs"
	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/pkg/vfs"
)

// bootstrapNode is a node that begins a cluster of three. It runs package bootstrap over Raft's real store, on a
// disk that may fail.
type bootstrapNode struct {
	t  *testing.T
	fs *memfs.FS
}

// staticPeers lists the peers that gossip knows.
type staticPeers []string

func (c staticPeers) Peers() (all []bootstrap.Peer) {
	for _, id := range c {
		all = append(all, bootstrap.Peer{ID: id, Expect: 3, Alive: true})
	}
	return all
}
func (staticPeers) Changes() <-chan struct{} { return nil }

// grantingAsker is an Asker whose peers grant every request for a promise.
type grantingAsker struct{}

func (grantingAsker) Promise(context.Context, string, bootstrap.Promise) error { return nil }

// run executes the node's bootstrap on fsys with the given peers, until it ends or fails. It returns the node's promise
// at that point.
func (b *bootstrapNode) run(fsys vfs.FS, others ...string) (p bootstrap.Promise, promised bool, err error) {
	r, err := replica.Open(replica.Config{ID: nodeID(1), FS: fsys, Dir: "data", SegmentBytes: 1 << 20, Heartbeat: time.Second, FirstFormat: replica.Format})
	if err != nil {
		return p, false, err
	}
	defer func() { _ = r.Close() }() // after a fault, Close reports it again
	store, err := bootstrap.Open(fsys, "data")
	if err != nil {
		return p, false, err
	}
	ctx, cancel := context.WithTimeout(b.t.Context(), time.Minute)
	defer cancel()
	err = bootstrap.New(bootstrap.Config{
		ID: nodeID(1), Expect: 3, Store: store, Replica: r, Peers: staticPeers(others), Asker: grantingAsker{},
		Bound:   func() string { return r.View().ClusterID },
		NewUUID: func() string { return uuid.New().String() },
		Retry:   time.Millisecond,
	}).Run(ctx)
	p, promised = store.Promised()
	return p, promised, err
}

// requireBootstrapped checks the disk against the promise: the cluster id, entry 1 with the list of servers, and entry 2
// with the format.
func (b *bootstrapNode) requireBootstrapped(p bootstrap.Promise) {
	b.t.Helper()
	r, err := replica.Open(replica.Config{ID: nodeID(1), FS: b.fs, Dir: "data", SegmentBytes: 1 << 20, Heartbeat: time.Second})
	require.NoError(b.t, err)
	defer func() { require.NoError(b.t, r.Close()) }()
	require.True(b.t, r.HasState())
	require.Equal(b.t, p.Cluster, r.View().ClusterID)
	var l raft.Log
	require.NoError(b.t, r.Store().GetLog(1, &l))
	require.Equal(b.t, raft.LogConfiguration, l.Type)
	config, err := raftstore.DecodeConfiguration(l.Data)
	require.NoError(b.t, err)
	var servers []string
	for _, s := range config.Servers {
		servers = append(servers, string(s.ID))
	}
	require.Equal(b.t, p.Servers, servers)
	term, err := r.Store().GetUint64([]byte("CurrentTerm"))
	require.NoError(b.t, err)
	require.Equal(b.t, uint64(1), term)
	last, err := r.Store().LastIndex()
	require.NoError(b.t, err)
	require.Equal(b.t, uint64(2), last)
	require.NoError(b.t, r.Store().GetLog(2, &l))
	require.Equal(b.t, entry.SetFormat(replica.Format, r.TopicLimits()), l.Data)
}

// Each disk operation of a bootstrap, from the promise to entry 1, fails in turn or is the last before a power
// loss. The node then restarts with other peers. If it had made a promise, it begins the promised cluster.
// Otherwise it begins one with the new peers, once and completely.
func TestBootstrapSurvivesEveryDiskFault(t *testing.T) {
	suite.Join(t, "heavy")
	first, later := []string{nodeID(2), nodeID(3)}, []string{nodeID(4), nodeID(5)}
	changes := []faultfs.Kind{faultfs.Create, faultfs.Write, faultfs.Truncate, faultfs.Allocate, faultfs.Sync, faultfs.SyncDir, faultfs.Rename, faultfs.Remove}
	kept, interrupted := 0, 0
	for name, then := range map[string]faultfs.Action{
		"EIO": faultfs.Fail(syscall.EIO), "no space": faultfs.Fail(syscall.ENOSPC), "one sector of a write": faultfs.Short(512, syscall.EIO),
	} {
		t.Run(name, func(t *testing.T) {
			for n := int64(1); ; n++ {
				var injected atomic.Bool
				faulty := func(fsys vfs.FS) vfs.FS {
					nth := faultfs.Nth(n)
					return faultfs.Wrap(fsys, faultfs.When(faultfs.All(faultfs.Is(changes...), nth), func(op faultfs.Op) (int, error) {
						injected.Store(true)
						return then(op)
					}))
				}
				b := &bootstrapNode{t, memfs.NewRecording()}
				p, _, err := b.run(faulty(b.fs), first...)
				if !injected.Load() {
					require.NoError(t, err)
					b.requireBootstrapped(p)
					require.Greater(t, n, int64(10), "a bootstrap has at least ten operations that can fail")
					return
				}
				for _, powerLoss := range []bool{false, true} {
					after := &bootstrapNode{t, b.fs.Kill()}
					if powerLoss {
						after.fs = b.fs.Crash(uint64(n))
					}
					before, err := bootstrap.Open(after.fs, "data")
					require.NoError(t, err, "the promise is either complete or absent")
					had, promised := before.Promised()
					countInterrupted(t, after.fs, &interrupted)
					got, _, err := after.run(after.fs, later...)
					require.NoError(t, err, "operation %d", n)
					if promised {
						kept++
						require.Equal(t, had, got, "operation %d", n)
					} else {
						got, promised, err = after.run(after.fs, later...)
						require.NoError(t, err)
						require.True(t, promised)
						require.Equal(t, append([]string{nodeID(1)}, later...), got.Servers)
					}
					after.requireBootstrapped(got)
				}
			}
		})
	}
	require.NotZero(t, kept)
	require.NotZero(t, interrupted, "some fault leaves term 1 without entry 1")
}

// countInterrupted checks whether a failed BootstrapCluster has stored term 1 on fsys, but not entry 1. If so, it
// increments *count and requires that the replica reports no state.
func countInterrupted(t *testing.T, fsys *memfs.FS, count *int) {
	t.Helper()
	r, err := replica.Open(replica.Config{ID: nodeID(1), FS: fsys, Dir: "data", SegmentBytes: 1 << 20, Heartbeat: time.Second})
	require.NoError(t, err)
	defer func() { require.NoError(t, r.Close()) }()
	term, _ := r.Store().GetUint64([]byte("CurrentTerm")) // 0 if no term is stored yet
	last, err := r.Store().LastIndex()
	require.NoError(t, err)
	if term == 1 && last == 0 {
		*count++
		require.False(t, r.HasState(), fmt.Sprintf("term %d, last %d", term, last))
	}
}
