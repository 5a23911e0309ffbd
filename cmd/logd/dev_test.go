package main

import (
	"context"
	"encoding/json"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/cmd/internal/dev"
	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/tlsconf"
)

func devOptions(t *testing.T) devcluster.Options {
	return devcluster.Options{Dir: t.TempDir(), Nodes: 3, AnyPort: true, Heartbeat: time.Second, Version: "1.2.3", Configure: ownPorts(t)}
}

// waitClusterReady waits until every node has caught up with a leader, and the proxy serves.
func waitClusterReady(t *testing.T, c *devcluster.Cluster) {
	t.Helper()
	waitReady(t, c.ProxyAdmin())
	for _, n := range c.Nodes() {
		waitReady(t, n.Agent().AdminAddr())
	}
}

// Each key has its documented effect, and the commands work against the running cluster.
func TestDevConsole(t *testing.T) {
	t.Parallel()
	c, err := devcluster.Start(devOptions(t))
	require.NoError(t, err)
	defer func() { require.NoError(t, c.Close()) }()
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	waitClusterReady(t, c)
	until := func(ok func() bool) {
		t.Helper()
		require.Eventually(t, ok, testTimeout, 10*time.Millisecond)
	}
	waitLeader := func() (n *devcluster.Node) {
		t.Helper()
		until(func() bool { n = c.Leader(); return n != nil })
		return n
	}

	got := logd(t, "one\ntwo\nthree\n", "produce", "-address", c.Proxy())
	require.Equal(t, result{0, "produced 3  acked 3  first offset 0  last offset 2\n", ""}, got)
	got = logd(t, "", "consume", "-address", c.Proxy())
	require.Equal(t, result{0, "one\ntwo\nthree\n", ""}, got)
	require.Contains(t, logd(t, "", "servers", "-address", c.Proxy()).stdout, c.Proxy())
	for command, suggested := range map[string]string{"status": "status", "members": "status", "wait": "wait"} {
		require.Equal(t, result{1, "", "logd: this is a logproxy: use logproxy " + suggested + " -admin " + c.ProxyAdmin() + "\n"},
			logd(t, "", command, "-admin", c.ProxyAdmin()))
	}

	admin := c.Files(tlsconf.RoleAdmin)
	node := []string{"-address", c.Nodes()[0].Addr(), "-ca-cert", admin.CA, "-cert", admin.Cert, "-key", admin.Key}
	// A busy machine can cause an election, during which no node leads.
	until(func() bool {
		got = logd(t, "", append([]string{"members"}, node...)...)
		return strings.Count(got.stdout, "leader") == 1 && strings.Count(got.stdout, "follower") == 2
	})
	require.Equal(t, 0, got.code, got.stderr)
	until(func() bool {
		got = logd(t, "", append([]string{"operator", "raft", "list-peers"}, node...)...)
		return strings.Contains(got.stdout, "commits")
	})
	require.Equal(t, 0, got.code, got.stderr)
	require.Contains(t, got.stdout, "TRAILS LEADER BY")
	got = logd(t, "", append([]string{"operator", "raft", "remove-peer", "node9.00000009"}, node...)...)
	require.Equal(t, 1, got.code, got.stdout)
	require.Contains(t, got.stderr, c.Nodes()[0].Agent().ID(), "the error lists the existing ids")
	require.Equal(t, 2, logd(t, "", append([]string{"operator", "raft", "remove-peer"}, node...)...).code)
	require.Eventually(t, func() bool {
		got = logd(t, "", append([]string{"operator", "autopilot", "state"}, node...)...)
		return strings.HasPrefix(got.stdout, "Healthy: true\nFailure tolerance: 1\n")
	}, testTimeout, 10*time.Millisecond)
	require.Equal(t, 1, strings.Count(got.stdout, "leader"), got.stdout)
	require.Equal(t, 2, strings.Count(got.stdout, "voter"), got.stdout)
	var state struct{ Servers []struct{ Gossip string } }
	got = logd(t, "", append([]string{"operator", "autopilot", "state", "-format", "json"}, node...)...)
	require.NoError(t, json.Unmarshal([]byte(got.stdout), &state), got.stderr)
	require.Len(t, state.Servers, 3)
	require.Equal(t, "alive", state.Servers[2].Gossip)
	transfer := append([]string{"operator", "raft", "transfer-leader"}, node...)
	got = logd(t, "", append(transfer, "-id", "node9.00000009")...)
	require.Equal(t, 1, got.code, got.stdout)
	require.Contains(t, got.stderr, c.Nodes()[0].Agent().ID(), "the error lists the existing ids")
	// Raft gives up on a node that does not stand for election in time, and the test then asks again.
	// The node may still be elected right after the failure, but only once. If that repeats, the command
	// reports failures for transfers that succeeded.
	lateElections := 0
	requestTransfer := func(done func(leader *devcluster.Node) bool, flags ...string) (got result) {
		t.Helper()
		for {
			got = logd(t, "", slices.Concat(transfer, flags)...)
			if got.code == 0 {
				return got
			}
			require.NoError(t, ctx.Err(), got.stderr)
			if done(waitLeader()) {
				lateElections++
				require.Equal(t, 1, lateElections, "leadership has moved, and the command says %q", got.stderr)
			}
		}
	}
	for _, n := range c.Nodes() {
		got = requestTransfer(func(leader *devcluster.Node) bool { return leader == n }, "-id", n.Agent().ID())
		require.Equal(t, result{0, "==> " + n.Agent().ID() + " leads\n", ""}, got)
	}
	third := c.Nodes()[2]
	got = requestTransfer(func(leader *devcluster.Node) bool { return leader == third }, "-id", third.Agent().ID(), "-format", "json")
	require.JSONEq(t, `{"leader_id": "`+third.Agent().ID()+`"}`, got.stdout, "a transfer to the current leader succeeds")
	old := waitLeader()
	got = requestTransfer(func(leader *devcluster.Node) bool { return leader != old })
	require.NotContains(t, got.stdout, old.Agent().ID(), "another node has become the leader")
	waitClusterReady(t, c)
	got = logd(t, "", "members", "-admin", c.Nodes()[0].Agent().AdminAddr())
	require.Equal(t, 0, got.code, got.stderr)
	require.Equal(t, 3, strings.Count(got.stdout, "storage"), got.stdout)
	require.Contains(t, got.stdout, "proxy", "gossip knows the proxy too")

	var out testutil.Log
	keys := make(chan byte)
	done := make(chan error, 1) // 1: run's result
	go func() { done <- (&dev.Console{Out: &out, Cluster: c}).Run(ctx, keys) }()
	press := func(key byte, want string) {
		keys <- key
		require.Eventually(t, func() bool { return strings.Contains(out.String(), want) }, testTimeout, 10*time.Millisecond, "%s", want)
	}
	press('?', "q quit")
	first := waitLeader()
	press('k', "Killed "+first.Name)
	require.False(t, first.Running())
	until(func() bool { return strings.Contains(out.String(), " leads now\n") })
	require.NotContains(t, out.String(), first.Name+" leads now")
	second := waitLeader()
	press('p', "Cut "+second.Name)
	require.Contains(t, out.String(), "1 of 3 nodes are up, which is not a majority")
	press('p', "There is no leader to cut off")
	press('r', "3 of 3 nodes are up")
	require.Contains(t, out.String(), "Reconnected "+second.Name)
	require.Contains(t, out.String(), "Revived "+first.Name)
	waitClusterReady(t, c)
	require.Equal(t, 0, logd(t, "four\n", "produce", "-address", c.Proxy()).code)
	require.Equal(t, "one\ntwo\nthree\nfour\n", logd(t, "", "consume", "-address", c.Proxy()).stdout)

	var removed *devcluster.Node
	for _, n := range c.Nodes()[1:] {
		if n != c.Leader() {
			removed = n
		}
	}
	id := removed.Agent().ID()
	require.NoError(t, removed.Kill())
	got = logd(t, "", append([]string{"operator", "raft", "remove-peer", id}, node...)...)
	require.Equal(t, result{0, "==> Removed " + id + "\n", ""}, got)
	require.Eventually(t, func() bool { // a follower learns of the removal a moment later
		return !strings.Contains(logd(t, "", append([]string{"members"}, node...)...).stdout, id)
	}, testTimeout, 10*time.Millisecond)

	// Two nodes remain. The leader leaves, and then the last node cannot.
	leader := waitLeader()
	from := []string{"-address", leader.Addr(), "-ca-cert", admin.CA, "-cert", admin.Cert, "-key", admin.Key}
	id = leader.Agent().ID()
	got = logd(t, "", append([]string{"leave", "-format", "json"}, from...)...)
	require.Equal(t, 0, got.code, got.stderr)
	require.JSONEq(t, `{"removed_id": "`+id+`"}`, got.stdout)
	until(func() bool { n := c.Leader(); return n != nil && n != leader })
	last := []string{"-address", waitLeader().Addr(), "-ca-cert", admin.CA, "-cert", admin.Cert, "-key", admin.Key}
	got = logd(t, "", append([]string{"leave"}, last...)...)
	require.Equal(t, 1, got.code, got.stdout)
	require.Contains(t, got.stderr, "is the only voter")
	keys <- 'q'
	require.NoError(t, <-done)
}

// Without a terminal, dev runs until it is told to stop.
func TestDevWithoutATerminal(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var out, errs testutil.Log
	done := make(chan error, 1) // 1: dev's result
	go func() {
		done <- runDev(ctx, cli.Env{Stdin: strings.NewReader("q"), Stdout: &out, Stderr: &errs}, devOptions(t), true)
	}()
	require.Eventually(t, func() bool {
		return strings.Contains(out.String(), "grpcurl") || len(done) > 0
	}, testTimeout, 10*time.Millisecond)
	require.Contains(t, out.String(), "==> logd dev running!")
	_, after, _ := strings.Cut(out.String(), "consume -address ")
	address, _, _ := strings.Cut(after, " ")
	require.Equal(t, 0, logd(t, "x\n", "produce", "-address", address).code, "the printed address works")
	require.Contains(t, out.String(), "Console: http://"+address+"/ui/\n")
	require.Contains(t, logd(t, "", "consume", "-address", address, "-topic", "audit").stdout, "example.com", "the sample is there")
	cancel()
	require.NoError(t, <-done)
	require.True(t, strings.HasSuffix(out.String(), "==> Stopping; another signal ends it at once\n"))
}

// The commands that dev prints are for another terminal, which may be in another directory.
func TestDevPrintsAbsolutePaths(t *testing.T) {
	t.Chdir(t.TempDir())
	cwd, err := os.Getwd()
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var out, errs testutil.Log
	opt := devOptions(t)
	opt.Dir, opt.Nodes = "kept", 1
	t.Setenv("PATH", "")
	self, err := os.Executable()
	require.NoError(t, err)
	require.NoError(t, os.MkdirAll("kept/node1", 0o700))
	require.NoError(t, os.Mkdir("kept/node2", 0o700))
	done := make(chan error, 1) // 1: dev's result
	go func() {
		done <- runDev(ctx, cli.Env{Stdin: strings.NewReader(""), Stdout: &out, Stderr: &errs}, opt, false)
	}()
	require.Eventually(t, func() bool { return strings.Contains(out.String(), "list-peers") || len(done) > 0 }, testTimeout, 10*time.Millisecond)
	require.Contains(t, out.String(), " -ca-cert "+cwd+"/kept/tls/ca.pem")
	require.Contains(t, out.String(), "| "+cli.ShellQuote(self)+" produce", "logd is not in PATH")
	require.Equal(t, "Warning: "+cwd+"/kept has the data of 2 nodes, and a leader needs a majority of them: use -nodes 2\n", errs.String())
	cancel()
	require.NoError(t, <-done)
}

func TestDevRefusesInvalidFlags(t *testing.T) {
	got := logd(t, "", "dev", "-nodes", "99")
	require.Equal(t, 1, got.code)
	require.Contains(t, got.stderr, "99 nodes")
	require.Equal(t, 2, logd(t, "", "dev", "-nodes", "0").code)
	require.Equal(t, 2, logd(t, "", "dev", "-log-level", "loud").code)
}

func TestDevExplainsAPortInUse(t *testing.T) {
	taken := testutil.Listen(t)
	defer taken.Close()
	port := taken.Addr().(*net.TCPAddr).Port
	got := logd(t, "", "dev", "-nodes", "1", "-port-base", strconv.Itoa(port-10))
	require.Equal(t, 1, got.code)
	require.Contains(t, got.stderr, "logd serve or another logd dev running? -port-base chooses other ports")
}

func TestRawTerminalLines(t *testing.T) {
	var out testutil.Log
	n, err := crlfWriter{&out}.Write([]byte("a\nb\n"))
	require.NoError(t, err)
	require.Equal(t, 4, n)
	require.Equal(t, "a\r\nb\r\n", out.String())
}
