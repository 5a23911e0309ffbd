package e2e_test

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/testutil"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/protocol"
	"github.com/logd-io/logd/test/harness"
)

// The variables in which the Makefile names the folders of released programs.
const (
	oldVariable         = "LOGD_OLD_BIN"
	tooOldVariable      = "LOGD_TOO_OLD_BIN"
	beforePacksVariable = "LOGD_BEFORE_PACKS_BIN"
)

const (
	newestFormat = replica.Format
	// releasedFormat is the format in which the last release begins a cluster, and which it keeps during a rolling upgrade.
	releasedFormat = protocol.Oldest
)

// oldPrograms returns the folder with the programs of the last release, from which the upgrade starts.
func oldPrograms(t *testing.T) string { return programsIn(t, oldVariable) }

// tooOldPrograms returns the folder with the programs of v0.5.0, the last release below protocol.Oldest.
func tooOldPrograms(t *testing.T) string { return programsIn(t, tooOldVariable) }

// programsBeforePacks returns the folder with the programs of v0.2.0, the last release of format 2.
func programsBeforePacks(t *testing.T) string { return programsIn(t, beforePacksVariable) }

// programsIn skips the test only outside the two upgrade targets. Inside them, a skip would hide a misnamed test.
func programsIn(t *testing.T, variable string) string {
	t.Helper()
	dir := os.Getenv(variable)
	if os.Getenv(oldVariable) == "" && os.Getenv(tooOldVariable) == "" {
		t.Skip(variable + " is not set; run make upgrade or make test-upgrade-older")
	}
	require.NotEmpty(t, dir, "%s is not set; doc.go says which target runs a test of this name", variable)
	return dir
}

func (w *world) requireFormat(want int, nodes ...*harness.Node) {
	w.t.Helper()
	for _, n := range nodes {
		require.EqualValues(w.t, want, w.gauge(n.Admin, "logd_format"), n.Name)
	}
}

func (w *world) countInLog(n *harness.Node, pattern string) int {
	return len(regexp.MustCompile(pattern).FindAllString(testutil.ReadFile(w.t, n.Log), -1))
}

// switchToNewestFormat runs logd operator upgrade on a cluster that the last release has begun.
func (w *world) switchToNewestFormat() {
	w.t.Helper()
	w.requireFormat(releasedFormat, w.Nodes...)
	w.awaitAdminOutput(fmt.Sprintf("can switch from format %d to format %d", releasedFormat, newestFormat), "operator", "upgrade", "-dry-run")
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

// upgradeByFullStop stops the nodes and w.proxy, and starts them with the current programs.
func (w *world) upgradeByFullStop() {
	w.t.Helper()
	require.NoError(w.t, w.proxy.Stop(w.ctx))
	w.stopAll()
	w.proxy.Path = filepath.Join(bin, "logproxy")
	w.bootWith(bin, w.Nodes...)
	w.up()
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
	w.until(want, func() error {
		if out, _ := w.adminCommand(bin, args...).CombinedOutput(); !strings.Contains(string(out), want) {
			return fmt.Errorf("the output is %q", out)
		}
		return nil
	})
}
