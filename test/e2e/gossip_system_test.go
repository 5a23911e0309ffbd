package e2e_test

import (
	"fmt"
	"os/exec"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/test/harness"
)

// nft runs nftables in host i.
func (h *hosts) nft(i int, args ...string) {
	h.t.Helper()
	testutil.CombinedOutput(h.t, exec.Command("ip", append([]string{"netns", "exec", fmt.Sprintf("h%d", i), "nft"}, args...)...))
}

// needNft skips a test if nftables are not installed.
func needNft(t *testing.T) {
	t.Helper()
	if _, err := exec.LookPath("nft"); err != nil {
		t.Skip("nftables are not installed")
	}
}

// drop makes host i lose the incoming and outgoing packets that match. undrop ends that.
func (h *hosts) drop(i int, matches ...string) {
	h.nft(i, "add table inet lost")
	for _, hook := range []string{"input", "output"} {
		h.nft(i, fmt.Sprintf("add chain inet lost %s { type filter hook %s priority 0; }", hook, hook))
		for _, match := range matches {
			h.nft(i, fmt.Sprintf("add rule inet lost %s %s drop", hook, match))
		}
	}
}

func (h *hosts) undrop(i int) { h.nft(i, "delete table inet lost") }

// awaitFailedMembers waits until every running node except n reports the given number of failed storage nodes in
// gossip. It uses the count because a node shows the members' identities only to requests from loopback.
func (w *world) awaitFailedMembers(n *harness.Node, want int) {
	w.t.Helper()
	w.until(fmt.Sprintf("gossip reports %d failed nodes", want), func() error {
		for _, other := range w.Nodes {
			if other == n || !other.IsRunning() {
				continue
			}
			if err := w.hasMetric(other.Admin, `logd_gossip_members{role="storage",state="failed"}`, float64(want)); err != nil {
				return err
			}
		}
		return nil
	})
}

// Gossip with a node is blocked repeatedly, for longer than the grace period of dead servers, while RPC and
// Raft stay open. That includes a leader that has restarted and never saw the node in gossip. The node stays,
// keeps its vote and does its work. There is no election, and clients notice nothing.
func TestSystemGossipBlocked(t *testing.T) {
	suite.Join(t, "system")
	t.Parallel()
	needNft(t)
	if !inOwnNetwork(t) {
		return
	}
	h := newHosts(t)
	w := prepare(t, h.Hosts, withLongHeartbeat, func(opt *harness.Options) {
		opt.Nodes = 4 // so that three would be enough for the restarted leader below, which never saw four healthy nodes
		opt.NodeConfig = "autopilot { dead_server_grace = \"1s\" }\n"
	})
	w.up()
	tr := w.load()
	tr.more(200)
	f := w.follower()
	id := w.stats(f).GetNodeId()
	block := func() {
		h.drop(w.hostNumber(f), "tcp dport { 8401, 8411 }", "udp dport { 8401, 8411 }", "tcp sport { 8401, 8411 }", "udp sport { 8401, 8411 }")
		w.awaitFailedMembers(f, 1)
	}
	w.requireRaftUnchanged(func() {
		for range 3 {
			block()
			tr.more(100)
			h.undrop(w.hostNumber(f))
			w.awaitFailedMembers(f, 0)
			tr.more(50)
		}
		block()
	})
	before, old := w.peers(), w.leader()
	var target string
	for _, n := range w.Nodes {
		if n != old && n != f {
			target = w.stats(n).GetNodeId()
		}
	}
	_, err := nodev1.NewNodeClient(w.dial("admin", old)).TransferLeadership(w.ctx, &nodev1.TransferLeadershipRequest{TargetId: target})
	require.NoError(t, err)
	w.leaderOtherThan(old)
	w.requireRaftUnchanged(func() {
		s := w.awaitHealth("is failed in gossip and stable for 5 s", id, func(s *nodev1.ServerHealth) bool {
			return s.GetGossip() == "failed" && s.GetStableMs() > (5*time.Second).Milliseconds()
		})
		require.Zero(t, s.GetDeadMs(), "a node that answers RPCs does not count as dead")
		tr.more(100)
	})
	// A leader that restarted meanwhile does not know the blocked node in gossip at all, and contacts that node at its
	// last known address.
	w.stop(old)
	require.NoError(t, old.Process.Start())
	require.NoError(t, w.NodeReady(w.ctx, old))
	w.elect(old)
	w.requireRaftUnchanged(func() {
		s := w.awaitHealth("is unknown in gossip and stable for 5 s", id, func(s *nodev1.ServerHealth) bool {
			return s.GetGossip() == "unknown" && s.GetStableMs() > (5*time.Second).Milliseconds()
		})
		require.Zero(t, s.GetDeadMs(), "a node that answers RPCs does not count as dead")
		tr.more(100)
	})
	require.Equal(t, before, w.peers())
	h.undrop(w.hostNumber(f))
	w.awaitFailedMembers(f, 0)
	w.awaitAllHealthy(before)
	require.NoError(t, w.NodeReady(w.ctx, f))
	tr.finish()
}

// Without any UDP the cluster forms and the proxy finds it. The death of a node is noticed, and the node comes
// back. Every process reports what is wrong with the network.
func TestSystemUDPBlocked(t *testing.T) {
	suite.Join(t, "system")
	t.Parallel()
	needNft(t)
	if !inOwnNetwork(t) {
		return
	}
	w, h := startWithoutUDP(t)
	tr := w.load()
	tr.more(200)
	admins := map[string]*harness.Process{w.proxy.Admin: w.proxy.Process}
	for _, n := range w.Nodes {
		admins[n.Admin] = n.Process
	}
	for admin, p := range admins {
		w.until(p.Name+" reports that it receives no UDP", func() error { return w.hasMetric(admin, "logd_gossip_udp_silent", 1) })
		w.logs(p, "none of their gossip comes over UDP")
	}
	f := w.follower()
	require.NoError(t, f.Kill())
	w.awaitFailedMembers(f, 1)
	tr.more(100)
	require.NoError(t, f.Process.Start())
	require.NoError(t, w.NodeReady(w.ctx, f))
	w.awaitFailedMembers(f, 0)
	leader := w.leader()
	require.NoError(t, leader.Kill())
	tr.more(100)
	require.NoError(t, leader.Process.Start())
	require.NoError(t, w.NodeReady(w.ctx, leader))
	for _, i := range []int{1, 2, 3, 101} {
		h.undrop(i)
	}
	for _, n := range w.Nodes {
		w.until(n.Name+" receives UDP again", func() error {
			if got := w.metric(n, "logd_gossip_udp_silent"); got != 0 {
				return fmt.Errorf("%v", got)
			}
			return nil
		})
	}
	tr.finish()
}

// startWithoutUDP starts a cluster and a proxy on hosts that drop all UDP.
func startWithoutUDP(t *testing.T) (*world, *hosts) {
	h := newHosts(t)
	w := prepare(t, h.Hosts, withLongHeartbeat)
	for _, i := range []int{1, 2, 3, 101} {
		h.drop(i, "meta l4proto udp")
	}
	w.up()
	return w, h
}
