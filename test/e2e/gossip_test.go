package e2e_test

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/test/harness"
)

// withLongHeartbeat lengthens the heartbeat timeout, so that a busy machine does not cause elections. It is for tests
// that need a stable leader. Each election takes longer, including the first.
func withLongHeartbeat(opt *harness.Options) { opt.Heartbeat = longHeartbeat }

const longHeartbeat = 3 * time.Second

// startStable starts three nodes whose leader does not change when the machine is busy.
func startStable(t *testing.T, tweaks ...func(*harness.Options)) *world {
	t.Helper()
	tweaks = append(tweaks, withLongHeartbeat)
	w := prepare(t, nil, tweaks...)
	w.up()
	return w
}

// awaitGossip waits until gossip on every running node except n reports the given state for the member id. A node
// never hears of a member that fails before they have met, so tests must wait for "alive" first.
func (w *world) awaitGossip(n *harness.Node, id, state string) {
	w.t.Helper()
	w.until(fmt.Sprintf("gossip says that %s is %s", id, state), func() error {
		for _, other := range w.Nodes {
			if other == n || !other.IsRunning() {
				continue
			}
			got, err := w.gossipStates(other)
			if err != nil {
				return err
			}
			if got[id] != state {
				return fmt.Errorf("%s says %q", other.Name, got[id])
			}
		}
		return nil
	})
}

// requireRaftUnchanged requires that f changes nothing in Raft: not the leader, the term or the configuration.
// The cluster needs withLongHeartbeat.
func (w *world) requireRaftUnchanged(f func()) {
	w.t.Helper()
	leader := w.leader()
	before, peers := w.stats(leader), w.peers()
	f()
	after := w.stats(leader)
	require.Equal(w.t, "leader", after.GetState(), leader.Name)
	require.Equal(w.t, before.GetTerm(), after.GetTerm(), "the term")
	require.Equal(w.t, peers, w.peers())
}

// A node is repeatedly paused until gossip considers it failed, and then resumed. No node is removed, there is
// no election, and clients notice nothing.
func TestGossipFlaps(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	w := startStable(t)
	tr := w.load()
	tr.more(200)
	f := w.follower()
	id := w.stats(f).GetNodeId()
	w.awaitGossip(f, id, "alive")
	w.requireRaftUnchanged(func() {
		for range 4 {
			require.NoError(t, f.Signal(syscall.SIGSTOP))
			w.awaitGossip(f, id, "failed")
			tr.more(100)
			require.NoError(t, f.Signal(syscall.SIGCONT))
			w.awaitGossip(f, id, "alive")
			tr.more(50)
		}
		require.NoError(t, w.NodeReady(w.ctx, f))
	})
	tr.finish()
}

// A node and a proxy that can reach no address in retry_join find the others through their gossip snapshot,
// even when it is damaged.
func TestRejoinFromTheSnapshot(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	w := prepare(t, nil)
	proxyDir := filepath.Join(t.TempDir(), "proxy")
	editFile(t, w.proxy.Config, func(text string) string { return fmt.Sprintf("data_dir = %q\n", proxyDir) + text })
	w.up()
	f := w.follower()
	id := w.stats(f).GetNodeId()
	w.awaitGossip(f, id, "alive")
	breakRetryJoin := func(text string) string {
		for i := 1; i <= 3; i++ {
			text = strings.ReplaceAll(text, fmt.Sprintf("%q", w.Addr(i, 8401)), fmt.Sprintf("%q", w.Addr(200+i, 8401)))
		}
		require.Contains(t, text, w.Addr(201, 8401))
		return text
	}
	editFile(t, f.Config, breakRetryJoin)
	editFile(t, w.proxy.Config, breakRetryJoin)
	mustProduce := func(value string) {
		t.Helper()
		_, err := produce(w.ctx, w.naive(), value)
		require.NoError(t, err)
	}
	awaitRejoined := func(p *harness.Process, n *harness.Node, snapshot string) {
		t.Helper()
		if n == nil {
			require.NoError(t, w.ProxyReady(w.ctx, w.proxy))
		} else {
			require.NoError(t, w.NodeReady(w.ctx, n))
			w.awaitGossip(n, id, "alive")
			w.until(n.Name+" sees the others", func() error {
				states, err := w.gossipStates(n)
				if err != nil {
					return err
				}
				alive := 0
				for _, state := range states {
					if state == "alive" {
						alive++
					}
				}
				if alive < 3 {
					return fmt.Errorf("%v", states)
				}
				return nil
			})
		}
		w.until("the others are in "+snapshot, func() error { // Serf writes it twice a second
			b, err := os.ReadFile(snapshot)
			if err != nil {
				return err
			}
			if strings.Count(string(b), "alive: node") < 2 {
				return errors.New("the snapshot lists fewer than two live nodes")
			}
			return nil
		})
	}
	for _, x := range []struct {
		p        *harness.Process
		n        *harness.Node
		snapshot string
	}{
		{f.Process, f, filepath.Join(f.DataDir, "gossip.snapshot")},
		{w.proxy.Process, nil, filepath.Join(proxyDir, "gossip.snapshot")},
	} {
		awaitRejoined(x.p, x.n, x.snapshot)
		require.NoError(t, x.p.Kill())
		if x.n != nil {
			w.awaitGossip(x.n, id, "failed")
		}
		require.NoError(t, x.p.Start())
		awaitRejoined(x.p, x.n, x.snapshot)
		mustProduce("after " + x.p.Name + " is back")

		require.NoError(t, x.p.Kill())
		if x.n != nil {
			w.awaitGossip(x.n, id, "failed")
		}
		editFile(t, x.snapshot, func(text string) string {
			return "\x00\x00garbage\nclock: 99999999999999999999\n" + text + "not-ali"
		})
		require.NoError(t, x.p.Start())
		awaitRejoined(x.p, x.n, x.snapshot)
		w.logs(x.p, "gossip snapshot is corrupt or truncated")
		mustProduce("after " + x.p.Name + " is back with a damaged snapshot")
	}
}

// A host name that is too long for a node's gossip data is refused, and the error names the setting.
func TestOverlongHostsAreRefused(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	w := prepare(t, nil)
	long := strings.Repeat("a.", 127)
	appendConfig(t, w.Nodes[0], fmt.Sprintf("\nadvertise_addr = %q\n", long))
	editFile(t, w.proxy.Config, func(text string) string {
		return strings.Replace(text, "gossip {", fmt.Sprintf("gossip {\n  advertise_address = %q", long), 1)
	})
	for _, argv := range [][]string{
		{"logd", "validate", w.Nodes[0].Config, "advertise_addr"},
		{"logd", "agent", "-config", w.Nodes[0].Config, "advertise_addr"},
		{"logproxy", "validate", w.proxy.Config, "gossip.advertise_address"},
		{"logproxy", "agent", "-config", w.proxy.Config, "gossip.advertise_address"},
	} {
		last := len(argv) - 1
		out, err := exec.CommandContext(w.ctx, filepath.Join(bin, argv[0]), argv[1:last]...).CombinedOutput()
		var exit *exec.ExitError
		require.ErrorAs(t, err, &exit, "%v", argv)
		require.Equal(t, 1, exit.ExitCode(), "%v: %s", argv, out)
		require.Contains(t, string(out), argv[last])
		require.Contains(t, string(out), "at most 253")
		require.NotContains(t, string(out), "panic")
	}
}

func editFile(t *testing.T, name string, change func(string) string) {
	t.Helper()
	require.NoError(t, os.WriteFile(name, []byte(change(testutil.ReadFile(t, name))), 0o600))
}

// appendConfig appends text to a node's configuration file. Call it before the node starts.
func appendConfig(t *testing.T, n *harness.Node, text string) {
	t.Helper()
	editFile(t, n.Config, func(old string) string { return old + text })
}
