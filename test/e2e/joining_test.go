package e2e_test

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/store/datadir"
	"github.com/logd-io/logd/internal/testutil/suite"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/pkg/vfs"
)

func (w *world) removePeer(id string) {
	w.t.Helper()
	w.until(id+" is removed", func() error {
		_, err := nodev1.NewNodeClient(w.dial("admin", w.leader())).RemovePeer(w.ctx, &nodev1.RemovePeerRequest{Id: id})
		if err != nil && !slices.Contains(w.peers(), id) {
			return nil // an earlier try removed the node, and its answer was lost with the leader
		}
		return err
	})
}

// A node with the data of another cluster is kept out, and says which cluster the data belongs to.
func TestDataOfAnotherCluster(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	w := start(t)
	first := w.awaitCluster(w.Nodes...)
	w.kill(w.Nodes...)
	require.NoError(t, w.proxy.Kill())
	stray := w.Nodes[2]
	kept := filepath.Join(t.TempDir(), "kept")
	require.NoError(t, os.Rename(stray.DataDir, kept))
	w.wipe(w.Nodes...)
	w.boot(w.Nodes...)
	second := w.awaitCluster(w.Nodes...)
	require.NotEqual(t, first, second)
	require.NoError(t, w.proxy.Start())

	w.kill(stray)
	w.wipe(stray)
	require.NoError(t, os.Rename(kept, stray.DataDir))
	w.boot(stray)
	w.awaitNotReadyReason(stray, "not caught up", "no other node is alive in gossip")
	w.until("a node logs the cluster mismatch", func() error {
		for _, n := range w.Nodes {
			out, err := os.ReadFile(n.Log)
			if err != nil {
				return err
			}
			if strings.Contains(string(out), "is in cluster "+first) || strings.Contains(string(out), "data is of cluster "+first) {
				return nil
			}
		}
		return errors.New("no log mentions the first cluster")
	})
	require.Equal(t, first, w.stats(stray).GetClusterId())
	for _, n := range w.Nodes[:2] {
		require.Equal(t, second, w.stats(n).GetClusterId())
	}
	require.NoError(t, w.ProxyReady(w.ctx, w.proxy))
	_, err := produce(w.ctx, w.naive(), "undisturbed")
	require.NoError(t, err)
}

// Names in retry_join that do not resolve delay nothing. Go's resolver rejects a name in .onion without asking a
// name server, so the test needs no network.
func TestNamesThatDoNotResolve(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	w := prepareNodes(t, 3)
	for _, n := range w.Nodes {
		n.Env = []string{"GODEBUG=netdns=go"}
		replaceInFile(t, n.Config, "retry_join       = [", `retry_join       = ["nobody.onion.:8401", `)
	}
	w.boot(w.Nodes...)
	w.awaitCluster(w.Nodes...)
}

// An id that an operator removed cannot rejoin, whether its node was down or running during the removal. In both cases
// the node reports that it was removed. With its data wiped, it rejoins as a new node.
func TestLongARemovedIDStaysOut(t *testing.T) {
	suite.Join(t, "long")
	t.Parallel()
	w := start(t)
	uuid := w.awaitCluster(w.Nodes...)
	n := w.follower()
	old := w.stats(n).GetNodeId()
	w.kill(n)
	w.removePeer(old)
	w.boot(n)
	w.awaitReasonEverywhere(n, "not part of the cluster any more", old+" was removed from the cluster", "move its data_dir aside")
	require.Len(t, w.stats(w.leader()).GetPeers(), 2)
	// The join is also refused when sent by hand to any node.
	for _, through := range w.Nodes {
		if through == n {
			continue
		}
		_, err := nodev1.NewNodeClient(w.dial(n.Name, through)).Join(w.ctx, &nodev1.JoinRequest{Id: old, RpcAddr: n.RPC, ClusterId: uuid})
		require.Error(t, err)
	}
	require.Len(t, w.stats(w.leader()).GetPeers(), 2)
	w.kill(n)
	w.wipe(n)
	w.boot(n)
	require.Equal(t, uuid, w.awaitCluster(w.Nodes...))

	// This node sees its removal. It exits, and still knows after a restart.
	n = w.follower()
	old = w.stats(n).GetNodeId()
	w.removePeer(old)
	w.until("the node notices its removal", func() error {
		if !n.IsRunning() {
			return nil
		}
		got, err := w.readiness(n)
		if err == nil && !strings.Contains(got, "not part of the cluster any more") {
			err = errors.New(got)
		}
		return err
	})
	w.kill(n)
	w.boot(n)
	w.awaitReasonEverywhere(n, "not part of the cluster any more", old)
	w.kill(n)
	w.wipe(n)
	w.boot(n)
	require.Equal(t, uuid, w.awaitCluster(w.Nodes...))
}

// A follower that is asked to admit a node names the leader, and changes nothing. The node finds the leader
// while leadership moves.
func TestJoinThroughFollowers(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	w := startStable(t)
	uuid := w.awaitCluster(w.Nodes...)
	fresh, err := w.AddNode(0)
	require.NoError(t, err)
	require.NoError(t, vfs.OS{}.MkdirAll(fresh.DataDir))
	id, err := datadir.LoadNodeID(vfs.OS{}, fresh.DataDir, fresh.Name)
	require.NoError(t, err)
	req := &nodev1.JoinRequest{Id: id, RpcAddr: fresh.RPC}

	// Call Join directly: a follower names the leader, and changes nothing itself.
	leader := w.leader()
	for _, n := range w.Nodes[:3] {
		if n == leader {
			continue
		}
		_, err := nodev1.NewNodeClient(w.dial(fresh.Name, n)).Join(w.ctx, req)
		w.requireNotLeader(err, leader)
	}
	require.Len(t, w.stats(leader).GetPeers(), 3)

	moved := 0
	for range 3 {
		old := w.leader()
		w.boot(fresh)
		if _, err := nodev1.NewNodeClient(w.dial("admin", old)).TransferLeadership(w.ctx, &nodev1.TransferLeadershipRequest{}); err == nil {
			moved++
		}
		require.NoError(t, w.NodeReady(w.ctx, fresh))
		require.Equal(t, uuid, w.awaitCluster(w.Nodes...))
		require.Equal(t, id, w.stats(fresh).GetNodeId())
		w.kill(fresh)
		w.wipe(fresh)
		w.removePeer(id)
		require.NoError(t, vfs.OS{}.MkdirAll(fresh.DataDir))
		id, err = datadir.LoadNodeID(vfs.OS{}, fresh.DataDir, fresh.Name)
		require.NoError(t, err)
	}
	require.NotZero(t, moved)
}
