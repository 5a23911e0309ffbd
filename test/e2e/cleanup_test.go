package e2e_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/test/harness"
)

func (w *world) withTimeout(d time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeout(w.ctx, d)
}

func hostOf(t *testing.T, addr string) string {
	t.Helper()
	host, _, err := net.SplitHostPort(addr)
	require.NoError(t, err)
	return host
}

// startFiveNodes starts five nodes with these autopilot settings.
func startFiveNodes(t *testing.T, autopilot string) *world {
	t.Helper()
	return startStable(t, func(opt *harness.Options) {
		opt.Nodes = 5
		opt.NodeConfig = "autopilot { " + autopilot + " }\n"
	})
}

// awaitHealth waits until the leader's autopilot report on the node id satisfies the given condition, and returns the
// report.
func (w *world) awaitHealth(what, id string, ok func(*nodev1.ServerHealth) bool) (found *nodev1.ServerHealth) {
	w.t.Helper()
	w.until(id+": "+what, func() error {
		st := w.stats(w.leader()).GetAutopilot()
		for _, s := range st.GetServers() {
			if s.GetId() == id && ok(s) {
				found = s
				return nil
			}
		}
		return fmt.Errorf("the leader says %v", st)
	})
	return found
}

// runAtLeader runs a command of logd that asks the leader.
func (w *world) runAtLeader(args ...string) string {
	w.t.Helper()
	f := w.Cert("admin")
	return w.logd(append(args, "-address", w.leader().RPC, "-ca-cert", f.CA, "-cert", f.Cert, "-key", f.Key)...)
}

// killFollowers kills n followers permanently, and returns their ids. It takes the newest first, because later
// nodes join through the first three.
func (w *world) killFollowers(n int) (ids []string) {
	w.t.Helper()
	leader := w.leader()
	for _, node := range slices.Backward(w.Nodes) {
		if node == leader || !node.IsRunning() || len(ids) == n {
			continue
		}
		ids = append(ids, w.stats(node).GetNodeId())
		require.NoError(w.t, node.Kill())
	}
	return ids
}

// awaitRemoved waits until the Raft configuration has exactly the servers that are listed in want but not in ids.
func (w *world) awaitRemoved(want []string, ids ...string) {
	w.t.Helper()
	want = slices.DeleteFunc(slices.Clone(want), func(id string) bool { return slices.Contains(ids, id) })
	w.until(fmt.Sprintf("%v are removed", ids), func() error {
		if got := w.peers(); !slices.Equal(got, want) {
			return fmt.Errorf("the configuration is %v, not %v", got, want)
		}
		return nil
	})
}

// awaitLongDead waits until each of ids has been dead for three times the grace period.
func (w *world) awaitLongDead(grace time.Duration, ids ...string) {
	w.t.Helper()
	for _, id := range ids {
		w.awaitHealth("has been dead for three grace periods", id, func(s *nodev1.ServerHealth) bool { return s.GetDeadMs() > 3*grace.Milliseconds() })
	}
}

// Nodes die permanently. Without replacements they stay in the configuration indefinitely. Once replacements vote,
// only the dead nodes are removed.
func TestLongDeadServersAreReplaced(t *testing.T) {
	suite.Join(t, "long")
	t.Parallel()
	const grace = time.Second
	w := startFiveNodes(t, `dead_server_grace = "1s"`)
	tr := w.load()
	tr.more(200)
	before := w.peers()
	require.Len(t, before, 5)

	// One of five dies, without a replacement.
	w.awaitAllHealthy(before) // so that the leader's gossip knows the node and reports its failure
	firstDead := w.killFollowers(1)[0]
	w.awaitLongDead(grace, firstDead)
	require.Equal(t, before, w.peers())
	require.Contains(t, w.runAtLeader("operator", "autopilot", "state"), firstDead)
	require.Contains(t, w.logd("members", "-admin", w.leader().Admin), "failed")
	tr.more(50)

	// A new leader does not know how long the node has been dead, and has never seen five healthy nodes. It
	// does not remove the node either.
	old := w.leader()
	_, err := nodev1.NewNodeClient(w.dial("admin", old)).TransferLeadership(w.ctx, &nodev1.TransferLeadershipRequest{})
	require.NoError(t, err)
	w.awaitLeaderChange(old)
	w.awaitLongDead(grace, firstDead)
	require.Equal(t, before, w.peers())

	w.join()
	before = union(before, w.peers())
	w.awaitRemoved(before, firstDead)
	w.until("autopilot no longer lists the dead node", func() error {
		if state := w.runAtLeader("operator", "autopilot", "state"); strings.Contains(state, firstDead) {
			return errors.New(state)
		}
		return nil
	})
	require.NotContains(t, w.runAtLeader("operator", "raft", "list-peers"), firstDead)
	tr.more(50)

	// Two of five die at once. One replacement is not enough, but two are.
	before = w.peers()
	w.awaitAllHealthy(before)
	laterDead := w.killFollowers(2)
	w.awaitLongDead(grace, laterDead...)
	w.join()
	w.awaitLongDead(grace, laterDead...)
	w.requireStillPeers(before, laterDead)
	w.join()
	before = union(before, w.peers())
	w.awaitRemoved(before, laterDead...)
	require.Len(t, w.peers(), 5)

	var logText string
	w.until("all three removals are logged", func() error {
		logText = ""
		for _, n := range w.Nodes {
			logText += testutil.ReadFile(t, n.Log)
		}
		if n := countLines(logText, "autopilot removes a dead server"); n < 3 {
			return fmt.Errorf("%d removals are logged", n)
		}
		return nil
	})
	for _, id := range append(laterDead, firstDead) {
		require.Equal(t, 1, countLines(logText, "autopilot removes a dead server", "node="+id, "dead_for=", "healthy_voters="), id)
	}
	require.Equal(t, 3, countLines(logText, "autopilot removes a dead server"), "no other server was removed")
	tr.finish()
}

// A node dies permanently and the others restart, so gossip never hears of it again. It stays in the configuration
// until a replacement votes.
func TestLongADeadServerThatGossipDoesNotKnowIsReplaced(t *testing.T) {
	suite.Join(t, "long")
	t.Parallel()
	const grace = time.Second
	w := startStable(t, func(opt *harness.Options) { opt.NodeConfig = "autopilot { dead_server_grace = \"1s\" }\n" })
	before := w.peers()
	f := w.follower()
	dead := w.stats(f).GetNodeId()
	w.awaitGossip(f, dead, "alive")
	require.NoError(t, f.Kill())
	w.awaitGossip(f, dead, "failed")
	for _, n := range w.Nodes {
		if n == f {
			continue
		}
		w.stop(n)
		require.NoError(t, n.Process.Start())
		require.NoError(t, w.NodeReady(w.ctx, n))
	}
	unknown := w.awaitHealth("has been dead for three grace periods and is unknown to gossip", dead, func(s *nodev1.ServerHealth) bool {
		return s.GetGossip() == "unknown" && s.GetDeadMs() > 3*grace.Milliseconds()
	})
	require.True(t, unknown.GetVoter())
	require.Equal(t, before, w.peers(), "no voter replaces the dead one yet")

	w.join()
	w.awaitRemoved(union(before, w.peers()), dead)
	require.Len(t, w.peers(), 3)
}

// awaitAllHealthy waits until the leader reports all the given nodes as healthy.
func (w *world) awaitAllHealthy(ids []string) {
	w.t.Helper()
	for _, id := range ids {
		w.awaitHealth("is healthy", id, (*nodev1.ServerHealth).GetHealthy)
	}
}

// requireStillPeers requires that the ids in both lists are still in the Raft configuration.
func (w *world) requireStillPeers(before, dead []string) {
	w.t.Helper()
	now := w.peers()
	for _, id := range append(slices.Clone(before), dead...) {
		require.Contains(w.t, now, id)
	}
}

func union(a, b []string) []string {
	all := append(slices.Clone(a), b...)
	slices.Sort(all)
	return slices.Compact(all)
}

// countLines returns how many lines of text have all the words.
func countLines(text string, words ...string) int {
	return len(testutil.LinesWith(text, words...))
}

// A dead node returns before its grace period ends, when it already has a replacement. It stays.
func TestLongADeadServerComesBackInTime(t *testing.T) {
	suite.Join(t, "long")
	t.Parallel()
	const grace = 40 * time.Second
	w := startFiveNodes(t, `dead_server_grace = "40s"`)
	tr := w.load()
	tr.more(100)
	before := w.peers()
	w.awaitAllHealthy(before)
	id := w.killFollowers(1)[0]
	killed := time.Now()
	w.awaitHealth("is dead", id, func(s *nodev1.ServerHealth) bool { return s.GetDeadMs() > 0 })
	w.join()
	now := w.peers()
	require.Len(t, now, 6)
	if s := w.awaitHealth("is dead", id, func(s *nodev1.ServerHealth) bool { return s.GetDeadMs() > 0 }); s.GetDeadMs() > (grace / 2).Milliseconds() {
		t.Skip("this machine is too slow to restart the node within the grace period")
	}
	for _, n := range w.Nodes {
		if !n.IsRunning() {
			require.NoError(t, n.Process.Start())
			require.NoError(t, w.NodeReady(w.ctx, n))
		}
	}
	w.awaitHealth("is healthy", id, func(s *nodev1.ServerHealth) bool { return s.GetHealthy() && s.GetDeadMs() == 0 })
	w.until("the original grace period has ended", func() error {
		if left := grace + grace/4 - time.Since(killed); left > 0 {
			return fmt.Errorf("%s are left", left)
		}
		return nil
	})
	require.Equal(t, now, w.peers())
	tr.finish()
}
