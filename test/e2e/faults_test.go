package e2e_test

import (
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/test/harness"
)

func TestSmokeLeaderKilled(t *testing.T) {
	t.Parallel()
	w := start(t)
	tr := w.load()
	tr.more(500)
	leader := w.leader()
	require.NoError(t, leader.Kill())
	tr.more(500)
	require.NoError(t, leader.Process.Start())
	require.NoError(t, w.NodeReady(w.ctx, leader))
	tr.more(200)
	tr.finish()
}

func TestFollowerKilled(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	w := start(t)
	tr := w.load()
	tr.more(300)
	f := w.follower()
	require.NoError(t, f.Kill())
	tr.more(300)
	require.NoError(t, f.Process.Start())
	require.NoError(t, w.NodeReady(w.ctx, f))
	tr.more(100)
	tr.finish()
}

// Clients notice a proxy's death: calls in progress have an unknown outcome. No acknowledged record is lost,
// and none is duplicated.
func TestProxyKilled(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	w := start(t)
	tr := w.load()
	tr.more(300)
	require.NoError(t, w.proxy.Kill())
	require.NoError(t, w.proxy.Process.Start())
	require.NoError(t, w.ProxyReady(w.ctx, w.proxy))
	tr.more(300)
	tr.halt()
	require.Error(t, <-tr.tailErr, "a stream cannot outlive its proxy")
	v := tr.check()
	require.LessOrEqual(t, v.InLog, tr.Produced())
	require.GreaterOrEqual(t, v.InLog, tr.Acked())
}

// A leader that is paused for 10 s and then resumes must find that it has lost leadership.
func TestLeaderPaused(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	w := start(t)
	tr := w.load()
	tr.more(300)
	leader := w.leader()
	require.NoError(t, leader.Signal(syscall.SIGSTOP))
	paused := time.NewTimer(10 * time.Second)
	defer paused.Stop()
	tr.more(300)
	<-paused.C
	require.NoError(t, leader.Signal(syscall.SIGCONT))
	w.awaitFollower(leader)
	tr.more(200)
	tr.finish()
}

func TestAllNodesKilledAtOnce(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	w := start(t)
	tr := w.load()
	tr.more(500)
	for _, n := range w.Nodes {
		require.NoError(t, n.Signal(syscall.SIGKILL))
	}
	for _, n := range w.Nodes {
		_, err := n.Wait(w.ctx)
		require.NoError(t, err)
	}
	require.NoError(t, w.Start())
	tr.more(300)
	require.NoError(t, w.Ready(w.ctx))
	tr.finish()
}

// A naive client does not notice a rolling restart with SIGTERM.
func TestRollingRestart(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	w := start(t)
	tr := w.load()
	tr.more(200)
	for _, n := range w.Nodes {
		w.stop(n)
		tr.more(100)
		require.NoError(t, n.Process.Start())
		require.NoError(t, w.NodeReady(w.ctx, n))
		tr.more(100)
	}
	tr.finish()
}

func TestNodeJoinsRunningCluster(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	w := start(t)
	tr := w.load()
	tr.more(300)
	w.join()
	tr.more(100)
	tr.finish()
}

// awaitVoter waits until the leader's configuration has id as a voter.
func (w *world) awaitVoter(id string) {
	w.t.Helper()
	ctx, cancel := w.withTimeout(waitTimeout)
	defer cancel()
	require.NoError(w.t, w.AwaitVoter(ctx, id), "%s becomes a voter", id)
}

// A node with a wiped disk is a new node under the old name. It is refused until the old id is removed, and
// then admitted under its new id.
func TestWipedNodeRejoins(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	w := start(t)
	tr := w.load()
	tr.more(300)
	w.rejoinEmpty(w.follower())
	tr.more(100)
	tr.finish()
}

// awaitFollower waits until n is a follower and is ready.
func (w *world) awaitFollower(n *harness.Node) {
	w.t.Helper()
	w.until(n.Name+" follows", func() error {
		st, err := w.Stats(w.ctx, n)
		if err != nil {
			return err
		}
		if st.GetState() != "follower" || !st.GetReady() {
			return fmt.Errorf("the node is %s, ready %t", st.GetState(), st.GetReady())
		}
		return nil
	})
}

// awaitLeaderChange waits until w.leader returns a node other than old.
func (w *world) awaitLeaderChange(old *harness.Node) {
	w.t.Helper()
	w.until("another node leads", func() error {
		if w.leader() == old {
			return fmt.Errorf("%s still leads", old.Name)
		}
		return nil
	})
}
