package agent_test

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/cluster/membership"
	"github.com/logd-io/logd/internal/replica/state/identity"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/pkg/agent"
)

// copyDataDir returns the configuration of a node whose data directory was copied to another machine. If a
// running node renames a file meanwhile, the copy begins again.
func (w *world) copyDataDir(c config.Node) config.Node {
	w.t.Helper()
	c.DataDir = filepath.Join(w.t.TempDir(), "copy")
	testutil.Eventually(w.t, timeout, func() error {
		require.NoError(w.t, os.RemoveAll(c.DataDir))
		return os.CopyFS(c.DataDir, os.DirFS(filepath.Join(w.dir, c.Name)))
	})
	return w.elsewhere(c)
}

// elsewhere returns c with other ports. They stand for another machine, since nodes compare whole addresses.
func (w *world) elsewhere(c config.Node) config.Node {
	c.Ports = w.portsOf(c.DataDir + " elsewhere")
	return c
}

func requireConflict(t *testing.T, n *node) {
	t.Helper()
	var conflict *membership.ConflictError
	require.ErrorAs(t, testutil.Receive(t, timeout, n.ended, "the end of the second process with the id "+n.ID()), &conflict)
	require.Equal(t, n.ID(), conflict.ID)
	require.NoError(t, n.Close())
}

// stoppedSingleNode returns the configuration of a one-node cluster that was ready and has stopped.
func (w *world) stoppedSingleNode() config.Node {
	w.t.Helper()
	w.heartbeat = 100 * time.Millisecond // no other node can begin an election
	c := w.config("n1", 1)
	n := w.start(c)
	n.waitUntil("ready", isReady)
	n.drain()
	w.join = nil
	return c
}

// A process starts on a copy of a data directory. The original process continues, whichever of the two
// hears of the other first.
func TestAProcessOnACopiedDataDirEnds(t *testing.T) {
	t.Parallel()
	t.Run("the node runs", func(t *testing.T) {
		t.Parallel()
		w := newWorld(t)
		c := w.stoppedSingleNode()
		second := w.copyDataDir(c)
		n := w.start(c)
		n.waitUntil("ready", isReady)
		requireConflict(t, w.start(second))
		n.waitUntil("ready", isReady)
	})
	t.Run("both start at once", func(t *testing.T) {
		t.Parallel()
		w := newWorld(t)
		c := w.stoppedSingleNode()
		second := w.copyDataDir(c)
		first, err := agent.Open(c, agent.Deps{Version: "test"})
		require.NoError(t, err)
		other, err := agent.Open(second, agent.Deps{Version: "test"})
		require.NoError(t, err)
		copied := w.run(other)
		n := w.run(first)
		requireConflict(t, copied)
		n.waitUntil("ready", isReady)
	})
	t.Run("the copy starts first", func(t *testing.T) {
		t.Parallel()
		w := newWorld(t)
		c := w.stoppedSingleNode()
		starting, started := context.WithCancel(t.Context())
		defer started()
		var tried atomic.Bool
		// The copy's first try finds no node. Its second waits for the node, however long that takes to start.
		copied := w.startSearching(w.copyDataDir(c), func(_ context.Context, network, address string) (net.Conn, error) {
			if !tried.Swap(true) {
				return nil, syscall.ECONNREFUSED
			}
			<-starting.Done()
			return new(net.Dialer).DialContext(t.Context(), network, address)
		})
		n := w.start(c)
		started()
		requireConflict(t, copied)
		n.waitUntil("ready", isReady)
	})
	t.Run("the copy does not know where the node was", func(t *testing.T) {
		t.Parallel()
		w := newWorld(t)
		c := w.stoppedSingleNode()
		second := w.copyDataDir(c)
		require.NoError(t, os.Remove(filepath.Join(second.DataDir, "peers.json")))
		n := w.start(c)
		n.waitUntil("ready", isReady)
		second.RetryJoin = []string{n.GossipAddr()}
		requireConflict(t, w.start(second))
		n.waitUntil("ready", isReady)
	})
	t.Run("the copy was there first", func(t *testing.T) {
		t.Parallel()
		w := newWorld(t)
		c := w.stoppedSingleNode()
		copied := w.start(w.copyDataDir(c)) // as a node that has moved
		copied.waitUntil("ready", isReady)
		c.RetryJoin = []string{copied.GossipAddr()}
		requireConflict(t, w.start(c))
		copied.waitUntil("ready", isReady)
	})
}

// startSearching starts a node, and waits until it searches for the process that used its id before. dial may be nil.
func (w *world) startSearching(c config.Node, dial func(context.Context, string, string) (net.Conn, error)) *node {
	w.t.Helper()
	var log testutil.Log
	a, err := agent.Open(c, agent.Deps{Version: "test", Dial: dial, Logger: hclog.New(&hclog.LoggerOptions{Output: &log})})
	require.NoError(w.t, err)
	n := w.run(a)
	testutil.Eventually(w.t, timeout, func() error {
		if text := log.String(); !strings.Contains(text, "looking for it first") {
			return errors.New(text)
		}
		return nil
	})
	return n
}

// A process can be stopped while it still searches for another process with its id.
func TestTheSearchForAnotherProcessCanBeStopped(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	c := w.stoppedSingleNode()
	require.NoError(t, os.WriteFile(filepath.Join(c.DataDir, "conflict"), []byte(testutil.UnusedAddr(t)+"\n"), 0o600))
	n := w.startSearching(c, nil)
	n.drain()
	require.FileExists(t, filepath.Join(c.DataDir, "conflict"), "an interrupted search keeps the conflict file")
}

// A node that was killed starts at another address within seconds.
func TestAKilledNodeMoves(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.heartbeat = 100 * time.Millisecond
	c := w.config("n1", 1)
	n := w.start(c)
	n.waitUntil("ready", isReady)
	n.crash()
	n = w.start(w.elsewhere(c))
	n.waitUntil("ready", isReady)
}

// In a cluster of three, the data directory of each node is copied. Processes that start on the copies exit, even while
// a follower restarts, and the leader does not change.
func TestCopiesInACluster(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.heartbeat = 5 * time.Second // long, so that a busy machine causes no election
	configs := map[string]config.Node{}
	var nodes []*node
	for _, name := range []string{"n1", "n2", "n3"} {
		configs[name] = w.config(name, 3)
		nodes = append(nodes, w.start(configs[name]))
	}
	for _, n := range nodes {
		n.waitUntil("ready", isReady)
	}
	leader := leaderOf(t, nodes...)
	term := leader.View().Term
	copies := make([]config.Node, len(nodes))
	for i, n := range nodes {
		copies[i] = w.copyDataDir(configs[identity.NameOf(n.ID())])
	}
	for i, n := range nodes {
		if n != leader {
			n.drain()
			requireConflict(t, w.start(copies[slices.Index(nodes, leader)]))
			nodes[i] = w.start(configs[identity.NameOf(n.ID())])
			nodes[i].waitUntil("ready", isReady)
			break
		}
	}
	for _, c := range copies {
		requireConflict(t, w.start(c))
	}
	for _, n := range nodes {
		n.waitUntil("ready", isReady)
	}
	require.Equal(t, term, leaderOf(t, nodes...).View().Term)
}
