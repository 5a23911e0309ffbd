package e2e_test

import (
	"fmt"
	"net"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/test/harness"
)

// changeAddress gives a stopped node another address. It does not update any retry_join.
func (w *world) changeAddress(n *harness.Node, host string) {
	w.t.Helper()
	testutil.NeedLoopback(w.t, "127.0.0.2")
	text, err := os.ReadFile(n.Config)
	require.NoError(w.t, err)
	lines := strings.Split(string(text), "\n")
	for i, line := range lines {
		if strings.HasPrefix(line, "bind_addr") {
			lines[i] = fmt.Sprintf("bind_addr = %q", host)
		}
	}
	require.NoError(w.t, os.WriteFile(n.Config, []byte(strings.Join(lines, "\n")), 0o600))
	w.setHost(n, host)
}

// setHost changes the host in the addresses at which the test reaches n.
func (w *world) setHost(n *harness.Node, host string) {
	w.t.Helper()
	for _, addr := range []*string{&n.RPC, &n.Gossip, &n.Admin} {
		_, port, err := net.SplitHostPort(*addr)
		require.NoError(w.t, err)
		*addr = net.JoinHostPort(host, port)
	}
}

// awaitCurrentAddresses waits until every node reports the current addresses of all nodes.
func (w *world) awaitCurrentAddresses() {
	w.t.Helper()
	for _, n := range w.Nodes {
		w.until(n.Name+" knows the addresses of all nodes", func() error {
			resp, err := logv1.NewLogClient(w.dial("client", n)).GetServers(w.ctx, &logv1.GetServersRequest{})
			if err != nil {
				return err
			}
			addrByName := map[string]string{}
			for _, s := range resp.GetServers() {
				name, _, _ := strings.Cut(s.GetId(), ".")
				addrByName[name] = s.GetRpcAddr()
			}
			for _, other := range w.Nodes {
				if addrByName[other.Name] != other.RPC {
					return fmt.Errorf("%s is at %s, but is reported at %q", other.Name, other.RPC, addrByName[other.Name])
				}
			}
			return nil
		})
	}
}

// The other nodes and the proxy find a node that returns at another address. Only its id identifies it.
func TestLongANodeMoves(t *testing.T) {
	suite.Join(t, "long")
	t.Parallel()
	w := start(t)
	uuid := w.awaitCluster(w.Nodes...)
	tr := w.load()
	tr.more(100)
	for i, n := range []*harness.Node{w.follower(), w.leader()} {
		id := w.stats(n).GetNodeId()
		w.kill(n)
		w.changeAddress(n, w.Host(51+i))
		w.boot(n)
		require.Equal(t, uuid, w.awaitCluster(w.Nodes...))
		require.Equal(t, id, w.stats(n).GetNodeId())
		w.awaitCurrentAddresses()
		tr.more(100)
	}
	tr.finish()
	w.requireToleratesAnyNodeDown()
}

// requireToleratesAnyNodeDown takes each node down in turn, and requires that the proxy serves with the others.
func (w *world) requireToleratesAnyNodeDown() {
	w.t.Helper()
	for _, n := range w.Nodes {
		w.kill(n)
		_, err := produce(w.ctx, w.naive(), "without "+n.Name)
		require.NoError(w.t, err)
		w.boot(n)
		require.NoError(w.t, w.NodeReady(w.ctx, n))
	}
}

// All nodes return at other addresses at once. None of the addresses that they remember works, so an operator
// updates retry_join to let them find each other.
func TestLongAllNodesMove(t *testing.T) {
	suite.Join(t, "long")
	t.Parallel()
	w := start(t)
	uuid := w.awaitCluster(w.Nodes...)
	_, err := produce(w.ctx, w.naive(), "before")
	require.NoError(t, err)
	for _, n := range w.Nodes {
		require.NoError(t, n.Stop(w.ctx))
	}
	for i, n := range w.Nodes {
		old := n.Gossip
		w.changeAddress(n, w.Host(51+i))
		for _, other := range w.Nodes {
			replaceInFile(t, other.Config, fmt.Sprintf("%q", old), fmt.Sprintf("%q", n.Gossip))
		}
		replaceInFile(t, w.proxy.Config, fmt.Sprintf("%q", old), fmt.Sprintf("%q", n.Gossip))
	}
	w.boot(w.Nodes...)
	require.Equal(t, uuid, w.awaitCluster(w.Nodes...))
	w.awaitCurrentAddresses()
	// The proxy still has the old addresses. A node finds it through what gossip remembers.
	require.NoError(t, w.ProxyReady(w.ctx, w.proxy))
	off, err := produce(w.ctx, w.naive(), "after")
	require.NoError(t, err)
	require.Equal(t, uint64(1), off)
	require.NoError(t, w.proxy.Kill())
	require.NoError(t, w.proxy.Start())
	require.NoError(t, w.ProxyReady(w.ctx, w.proxy))
	w.requireToleratesAnyNodeDown()
}

// Two nodes return, each at the other's old address. Their certificates identify them, so they are not confused.
func TestLongTwoNodesSwapAddresses(t *testing.T) {
	suite.Join(t, "long")
	t.Parallel()
	w := start(t)
	uuid := w.awaitCluster(w.Nodes...)
	a, b := w.leader(), w.follower()
	ids := []string{w.stats(a).GetNodeId(), w.stats(b).GetNodeId()}
	tr := w.load()
	tr.more(50)
	hostA, _, _ := net.SplitHostPort(a.RPC)
	hostB, _, _ := net.SplitHostPort(b.RPC)
	w.kill(a, b)
	w.changeAddress(a, hostB)
	w.changeAddress(b, hostA)
	w.boot(a, b)
	require.Equal(t, uuid, w.awaitCluster(w.Nodes...))
	require.Equal(t, ids, []string{w.stats(a).GetNodeId(), w.stats(b).GetNodeId()})
	w.awaitCurrentAddresses()
	tr.more(100)
	tr.finish()
	w.requireToleratesAnyNodeDown()
}
