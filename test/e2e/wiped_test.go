package e2e_test

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/test/harness"
)

// A node of the planned cluster loses all its data, including its bootstrap promise, before the cluster has formed.
// The cluster therefore never forms. The other nodes report this and explain how to proceed.
func TestNodeWipedBeforeBootstrap(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	w := prepareNodes(t, 3)
	uuid := w.writePromises(w.Nodes[:2]...)
	w.wipe(w.Nodes[2])
	w.boot(w.Nodes...)
	w.awaitReasonEverywhere(w.Nodes[0], uuid, "waiting for the promise of node3.", "logd bootstrap forget")
	w.awaitReasonEverywhere(w.Nodes[1], uuid, "waiting for it to bootstrap", "logd bootstrap forget")
	w.awaitNotReadyReason(w.Nodes[2], "waiting for node1.")
	w.kill(w.Nodes...)
	for _, n := range w.Nodes[:2] {
		require.Contains(t, w.logd("bootstrap", "forget", "-yes", n.DataDir), "Forgot cluster "+uuid)
	}
	w.boot(w.Nodes...)
	require.NotEqual(t, uuid, w.awaitCluster(w.Nodes...))
}

// A node that lost all its data is a new node under its old name. It can join once an operator has removed the
// old id, and says so until then.
func TestNodeWipedAfterBootstrap(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	w := start(t)
	uuid := w.awaitCluster(w.Nodes...)
	_, err := produce(w.ctx, w.naive(), "before")
	require.NoError(t, err)
	n := w.follower()
	old := w.stats(n).GetNodeId()
	w.kill(n)
	w.wipe(n)
	w.boot(n)
	w.awaitNotReadyReason(n, "in no cluster yet", n.Name+" is in the configuration as "+old, "logd operator raft remove-peer "+old)
	w.until("logd members shows the same hint", func() error { // the node keeps asking the other nodes
		if out := w.logd("members", "-admin", n.Admin); !strings.Contains(out, "remove-peer "+old) {
			return errors.New(out)
		}
		return nil
	})
	w.removePeer(old)
	require.Equal(t, uuid, w.awaitCluster(w.Nodes...))
	require.NotEqual(t, old, w.stats(n).GetNodeId())
	got, err := w.ReadNode(w.ctx, n, 1)
	require.NoError(t, err)
	require.Equal(t, "before", string(got[0].GetValue()))
}

// All nodes but one lose all their data. They form no new cluster beside the survivor, whether it is up or down.
func TestTheMajorityIsWiped(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	w := start(t)
	uuid := w.awaitCluster(w.Nodes...)
	survivor := w.follower()
	lost := w.others(survivor)
	w.kill(w.Nodes...)
	w.wipe(lost...)
	w.boot(lost...)
	for _, n := range lost {
		w.awaitNotReadyReason(n, "in no cluster yet")
		require.Empty(t, w.stats(n).GetClusterId())
	}
	w.boot(survivor)
	for _, n := range lost {
		w.awaitNotReadyReason(n, "in no cluster yet", "join through "+survivor.Name)
		require.Empty(t, w.stats(n).GetClusterId())
		require.NoFileExists(t, filepath.Join(n.DataDir, "promise"))
	}
	st := w.stats(survivor)
	require.Equal(t, uuid, st.GetClusterId())
	require.NotEqual(t, "leader", st.GetState())

	// Only an operator can make the cluster continue with one node.
	w.kill(w.Nodes...)
	w.logd("recover", "-yes", survivor.DataDir)
	require.NoError(t, w.proxy.Kill())
	w.boot(w.Nodes...)
	require.NotEqual(t, uuid, w.awaitCluster(w.Nodes...))
}

// A node that formed a cluster alone, which has since grown to three, loses its disk. Restarted with its
// original bootstrap_expect, it forms no second cluster, whether the others are down or up.
func TestWipedFirstNodeFormsNoSecondCluster(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	w := prepare(t, nil, func(o *harness.Options) { o.Nodes = 1 })
	first := w.Nodes[0]
	w.boot(first)
	uuid := w.awaitCluster(first)
	var others []*harness.Node
	for range 2 {
		n, err := w.AddNode(0)
		require.NoError(t, err)
		w.boot(n)
		others = append(others, n)
	}
	require.Equal(t, uuid, w.awaitCluster(w.Nodes...))
	list := fmt.Sprintf("[%q", first.Gossip)
	testutil.ReplaceFile(t, first.Config, strings.Replace(testutil.ReadFile(t, first.Config), list,
		fmt.Sprintf("%s, %q, %q", list, others[0].Gossip, others[1].Gossip), 1))
	old := w.stats(first).GetNodeId()

	w.kill(w.Nodes...)
	w.wipe(first)
	w.boot(first)
	w.awaitNotReadyReason(first, "in no cluster yet", "bootstrap_expect is 1", others[0].Gossip)
	require.Empty(t, w.stats(first).GetClusterId())
	w.boot(others...)
	w.awaitNotReadyReason(first, "in no cluster yet", "is in the configuration as "+old)
	w.removePeer(old)
	require.Equal(t, uuid, w.awaitCluster(w.Nodes...))
}

// Every node loses all its data, and they form a new cluster while a proxy remembers the old one. The proxy
// neither sends its clients' records to the new cluster, nor serves that cluster's records as the old log.
// Clients are told to wait, and operators are told why. A restart changes nothing, until the
// operator names the new cluster.
func TestProxyRefusesAReplacedCluster(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	w := prepare(t, nil, withLongHeartbeat)
	w.proxy = w.addProxyWithDataDir()
	require.NoError(t, w.proxy.Start())
	w.boot(w.Nodes...)
	first := w.awaitCluster(w.Nodes...)
	require.NoError(t, w.ProxyReady(w.ctx, w.proxy))
	for i := range 3 {
		_, err := produce(w.ctx, w.naive(), fmt.Sprint("before ", i))
		require.NoError(t, err)
	}

	// The proxy is paused while the nodes are replaced. It wakes to broken connections, and to nodes with the
	// same names and addresses, one of which leads.
	require.NoError(t, w.proxy.Signal(syscall.SIGSTOP))
	w.kill(w.Nodes...)
	w.wipe(w.Nodes...)
	w.boot(w.Nodes...)
	second := w.awaitCluster(w.Nodes...)
	require.NotEqual(t, first, second)
	leader := w.leader()
	direct := w.dial("client", leader)
	_, err := produce(w.ctx, direct, "of the second")
	require.NoError(t, err)
	conn := w.naive()
	type callResult struct {
		what string
		err  error
	}
	answers := make(chan callResult, 2) // one per goroutine below
	go func() {
		ctx, cancel := context.WithTimeout(w.ctx, 5*time.Second)
		defer cancel()
		_, err := produce(ctx, conn, "for the first")
		answers <- callResult{"produce", err}
	}()
	go func() {
		ctx, cancel := context.WithTimeout(w.ctx, 5*time.Second)
		defer cancel()
		_, err := logv1.NewLogClient(conn).Consume(ctx, &logv1.ConsumeRequest{Offset: 0})
		answers <- callResult{"consume", err}
	}()
	require.NoError(t, w.proxy.Signal(syscall.SIGCONT))
	for range 2 {
		a := <-answers
		require.Error(t, a.err, a.what)
	}
	w.until("the proxy reports the cluster mismatch", func() error {
		_, err := harness.Get(w.ctx, "http://"+w.proxy.Admin+"/readyz")
		if err == nil {
			return errors.New("the proxy is still ready")
		}
		if !strings.Contains(err.Error(), "are of cluster "+second) || !strings.Contains(err.Error(), "serves "+first) {
			return err
		}
		return nil
	})
	w.logs(w.proxy.Process, "belongs to cluster "+second+", not "+first)
	require.Contains(t, w.proxyStatus(), second+", which nodes belong to")
	got, err := w.ReadNode(w.ctx, leader, 1)
	require.NoError(t, err)
	require.Equal(t, "of the second", string(got[0].GetValue()))
	require.EqualValues(t, 1, w.stats(leader).GetVisible(), "nothing else was appended")

	_, err = harness.Get(w.ctx, "http://"+w.proxy.Admin+"/healthz")
	require.NoError(t, err, "a supervisor must not restart the proxy into an empty cluster")

	require.NoError(t, w.proxy.Kill())
	require.NoError(t, w.proxy.Start())
	w.until("the restarted proxy refuses the cluster", func() error {
		_, err := harness.Get(w.ctx, "http://"+w.proxy.Admin+"/readyz")
		if err == nil || !strings.Contains(err.Error(), "set cluster_id to "+second) {
			return errors.Join(errors.New("no refusal"), err)
		}
		return nil
	})
	require.NoError(t, w.proxy.Kill())
	w.proxy.Env = append(w.proxy.Env, "LOGPROXY_CLUSTER_ID="+second)
	require.NoError(t, w.proxy.Start())
	require.NoError(t, w.ProxyReady(w.ctx, w.proxy))
	w.logs(w.proxy.Process, `\[WARN\].*another cluster than before the restart.*cluster=`+second+` former=`+first)
	require.Contains(t, w.proxyStatus(), first+" was served before")
	resp, err := logv1.NewLogClient(w.naive()).Consume(w.ctx, &logv1.ConsumeRequest{Offset: 0})
	require.NoError(t, err)
	require.Equal(t, "of the second", string(resp.GetRecord().GetValue()))
}

// addProxyWithDataDir adds a proxy that has a data_dir.
func (w *world) addProxyWithDataDir() *harness.Proxy {
	w.t.Helper()
	p, err := w.AddProxy(fmt.Sprintf("data_dir = %q\n", filepath.Join(w.t.TempDir(), "proxy")))
	require.NoError(w.t, err)
	return p
}

func (w *world) proxyStatus() string {
	w.t.Helper()
	return testutil.CombinedOutput(w.t, exec.CommandContext(w.ctx, filepath.Join(bin, "logproxy"), "status", "-admin", w.proxy.Admin))
}
