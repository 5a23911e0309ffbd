package e2e_test

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/testutil"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/test/harness"
)

// The variables in which the Makefile names the folders of released programs.
const (
	oldVariable          = "LOGD_OLD_BIN"
	bridgeVariable       = "LOGD_BRIDGE_BIN"
	beforeTopicsVariable = "LOGD_BEFORE_TOPICS_BIN"
	beforePacksVariable  = "LOGD_BEFORE_PACKS_BIN"
)

const (
	newestFormat = replica.Format
	// formatOfPartitions is the first format with partitions, Kafka's groups and periodic jobs.
	formatOfPartitions = 4
)

// bridgePrograms returns the folder with the programs of the bridge, v0.3.0, which is the last release that serves formats 1 to 3.
func bridgePrograms(t *testing.T) string { return programsIn(t, bridgeVariable) }

// oldPrograms returns the folder with the programs of the release from which the upgrade starts.
func oldPrograms(t *testing.T) string { return programsIn(t, oldVariable) }

// programsBeforeTopics returns the folder with the programs of v0.1.0, the last release without topics.
func programsBeforeTopics(t *testing.T) string { return programsIn(t, beforeTopicsVariable) }

// programsBeforePacks returns the folder with the programs of v0.2.0, the last release of format 2.
func programsBeforePacks(t *testing.T) string { return programsIn(t, beforePacksVariable) }

// programsIn skips the test only outside the two upgrade targets. Inside them, a skip would hide a misnamed test.
func programsIn(t *testing.T, variable string) string {
	t.Helper()
	dir := os.Getenv(variable)
	if dir == "" && os.Getenv(bridgeVariable) == "" {
		t.Skip(variable + " is not set; run make upgrade or make upgrade-older")
	}
	require.NotEmpty(t, dir, "%s is not set; doc.go says which target runs a test of this name", variable)
	return dir
}

// skipUnlessOldHasPartitions skips a test that needs the features of format 4, if make upgrade has an OLD from before them.
func (w *world) skipUnlessOldHasPartitions(old string) {
	w.t.Helper()
	help := testutil.CombinedOutput(w.t, exec.CommandContext(w.ctx, filepath.Join(old, "logd"), "topic", "create", "-h"))
	if !strings.Contains(help, "-partitions") {
		w.t.Skip("the old release has no partitions")
	}
}

// switchToNewestFormat runs logd operator upgrade on a cluster in the given format.
func (w *world) switchToNewestFormat(from int) {
	w.t.Helper()
	w.requireFormat(from, w.Nodes...)
	w.awaitAdminOutput(fmt.Sprintf("can switch from format %d to format %d", from, newestFormat), "operator", "upgrade", "-dry-run")
	w.awaitAdminOutput(fmt.Sprintf(`"format": %d`, newestFormat), "operator", "upgrade", "-yes", "-format", "json")
}

// restart stops a node, starts it with the program in that folder, and waits until it is ready.
func (w *world) restart(n *harness.Node, programs string) {
	w.t.Helper()
	w.stop(n)
	w.startWith(n, programs)
}

// requireExitWith starts a node with the program in that folder, which must fail at the first entry of a newer format.
// If the leader's log has moved on, it gets no entries. It must then refuse the leader's checkpoint, and is killed.
func (w *world) requireExitWith(n *harness.Node, programs string) {
	w.t.Helper()
	w.bootWith(programs, n)
	w.until(n.Name+" refuses the newer format", func() error {
		if n.IsRunning() && !strings.Contains(n.Tail(50), "malformed checkpoint state: version") {
			return errors.New("it is running")
		}
		return nil
	})
	// A node that has refused its own newest checkpoint may reach the entry, and exit, at any moment.
	if err := n.Kill(); !errors.Is(err, os.ErrProcessDone) {
		require.NoError(w.t, err)
		return
	}
	ctx, cancel := w.withTimeout(waitTimeout)
	defer cancel()
	code, err := n.Wait(ctx)
	require.NoError(w.t, err)
	require.NotZero(w.t, code)
	w.t.Logf("the old program ends with:\n%s", n.Tail(3))
}

// startWith is restart for a stopped node.
func (w *world) startWith(n *harness.Node, programs string) {
	w.t.Helper()
	w.bootWith(programs, n)
	require.NoError(w.t, w.NodeReady(w.ctx, n))
}

// bootWith starts stopped nodes with the program in that folder, without waiting for them.
func (w *world) bootWith(programs string, nodes ...*harness.Node) {
	w.t.Helper()
	for _, n := range nodes {
		n.Path = filepath.Join(programs, "logd")
	}
	w.boot(nodes...)
}

// stopAll stops the running nodes at once.
func (w *world) stopAll() {
	w.t.Helper()
	ctx, cancel := w.withTimeout(waitTimeout)
	defer cancel()
	var stops errgroup.Group
	for _, n := range w.RunningNodes() {
		stops.Go(func() error { return n.Stop(ctx) })
	}
	require.NoError(w.t, stops.Wait())
}

func (w *world) upgradeByFullStop() {
	w.t.Helper()
	w.stopAll()
	w.bootWith(bin, w.Nodes...)
	require.NoError(w.t, w.Ready(w.ctx))
}

// addProxyOf adds a proxy with the program in that folder, without starting it.
func (w *world) addProxyOf(programs string) *harness.Proxy {
	w.t.Helper()
	p, err := w.AddProxy("")
	require.NoError(w.t, err)
	p.Path = filepath.Join(programs, "logproxy")
	return p
}

// elect makes n the leader.
func (w *world) elect(n *harness.Node) {
	w.t.Helper()
	w.until(n.Name+" leads", func() error {
		leader := w.leader()
		if leader == n {
			return nil
		}
		return errors.Join(fmt.Errorf("%s leads", leader.Name), w.handOver(leader, n))
	})
}

func (w *world) handOver(from, to *harness.Node) error {
	_, err := nodev1.NewNodeClient(w.dial("admin", from)).TransferLeadership(w.ctx, &nodev1.TransferLeadershipRequest{TargetId: w.stats(to).GetNodeId()})
	return err
}

// adminEnv returns the variables with which a command calls the leader as an administrator.
func (w *world) adminEnv() []string {
	f := w.Cert("admin")
	return []string{"LOGD_ADDR=" + w.leader().RPC, "LOGD_CACERT=" + f.CA, "LOGD_CERT=" + f.Cert, "LOGD_KEY=" + f.Key}
}

func (w *world) adminCommand(programs string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(w.ctx, filepath.Join(programs, "logd"), args...)
	cmd.Env = w.adminEnv()
	return cmd
}

// admin runs the logd of that folder against the leader. It must succeed.
func (w *world) admin(programs string, args ...string) string {
	w.t.Helper()
	return testutil.CombinedOutput(w.t, w.adminCommand(programs, args...))
}

// awaitAdminOutput runs logd against the leader, until its output has the wanted text.
func (w *world) awaitAdminOutput(want string, args ...string) {
	w.t.Helper()
	w.awaitOutputOf(bin, want, args...)
}

// awaitOutputOf is awaitAdminOutput with the logd of that folder.
func (w *world) awaitOutputOf(programs, want string, args ...string) {
	w.t.Helper()
	w.until(want, func() error {
		if out, _ := w.adminCommand(programs, args...).CombinedOutput(); !strings.Contains(string(out), want) {
			return fmt.Errorf("the output is %q", out)
		}
		return nil
	})
}
