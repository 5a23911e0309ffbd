package e2e_test

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/test/harness"
)

// adminEnv returns the variables with which a command calls the leader as an administrator.
func (w *world) adminEnv() []string {
	f := w.Cert("admin")
	return []string{"LOGD_ADDR=" + w.leader().RPC, "LOGD_CACERT=" + f.CA, "LOGD_CERT=" + f.Cert, "LOGD_KEY=" + f.Key}
}

// awaitAdminOutput runs logd against the leader, until its output has the wanted text.
func (w *world) awaitAdminOutput(want string, args ...string) {
	w.t.Helper()
	w.until(want, func() error {
		cmd := exec.CommandContext(w.ctx, filepath.Join(bin, "logd"), args...)
		cmd.Env = w.adminEnv()
		if out, _ := cmd.CombinedOutput(); !strings.Contains(string(out), want) {
			return fmt.Errorf("the output is %q", out)
		}
		return nil
	})
}

// startFormat2 starts the nodes and w.proxy from the programs of format 2 in the folder old, and a current proxy.
func startFormat2(t *testing.T, tweak func(*harness.Options)) (w *world, old string, current *harness.Proxy) {
	old = programsBeforePacks(t)
	w = prepare(t, nil, tweak, func(o *harness.Options) { o.Bin = old })
	current, err := w.AddProxy("")
	require.NoError(t, err)
	current.Path = filepath.Join(bin, "logproxy")
	w.up()
	require.EqualValues(t, 2, w.stats(w.Nodes[0]).GetFormat())
	return w, old, current
}

// Under load through an old and a current proxy, the nodes are upgraded, one is rolled back, and the cluster then
// switches to format 3. The history has no violation, and old nodes are refused without harm to their data.
func TestUpgradeOlderSwitchesTheFormatUnderLoad(t *testing.T) {
	t.Parallel()
	w, old, current := startFormat2(t, withAppPrincipal)
	upgrade := func(want string, flags ...string) {
		t.Helper()
		w.awaitAdminOutput(want, append([]string{"operator", "upgrade"}, flags...)...)
	}
	c := newWorkload(w, "orders", "audit")
	c.start()
	drain, tasks := c.startConsumers(), c.startTasks(current, 2)
	c.more()
	upgrade("the leader, and any other old node", "-yes")
	for _, n := range w.Nodes {
		w.restart(n, bin)
		c.more()
	}
	upgrade("can switch from format 2 to format 3", "-dry-run")
	upgrade("cannot be undone") // the question gets no response

	n := w.Nodes[2]
	w.restart(n, old)
	upgrade("; upgrade "+n.Name, "-yes")
	w.stop(n)
	upgrade("no response from "+n.Name, "-yes")
	w.startWith(n, bin)
	upgrade(`"format": 3`, "-yes", "-format", "json")
	tasks.setQueues(3)
	c.more()
	topics := logv1.NewTopicsClient(w.naive())
	_, err := produce(w.ctx, harness.InTopic(w.naive(), "mail"), "a job")
	require.NoError(t, err)
	for i := range 30 { // more than format 2 allows
		w.until("a new queue", func() error {
			_, err := topics.Receive(w.ctx, &logv1.ReceiveRequest{Topic: "mail", Queue: fmt.Sprint("q", i)})
			return err
		})
	}

	for _, hasCheckpoint := range []bool{false, true} {
		leader := w.leader()
		if hasCheckpoint {
			w.forceCheckpoint(leader, current)
		}
		require.NoError(t, leader.Kill())
		c.more()
		w.requireExitWith(leader, old)
		w.startWith(leader, bin)
		c.more()
	}
	tasks.drain()
	drain()
	c.finish()

	late, err := w.AddNode(0)
	require.NoError(t, err)
	late.Path = filepath.Join(old, "logd")
	w.boot(late)
	w.awaitNotReadyReason(late, "this cluster uses format 3")
	w.restart(late, bin)
}

// The proxies, commands and backups of a release work against a cluster that began in format 3.
func TestUpgradeOldProgramsUseANewCluster(t *testing.T) {
	t.Parallel()
	useNewCluster(t, oldPrograms(t))
}

func TestUpgradeOlderProgramsWithoutTopicsUseANewCluster(t *testing.T) {
	t.Parallel()
	useNewCluster(t, programsBeforeTopics(t))
}

// useNewCluster runs the proxy and the commands in the folder old against current nodes.
func useNewCluster(t *testing.T, old string) {
	w := prepare(t, nil)
	w.proxy.Path = filepath.Join(old, "logproxy")
	w.up()
	w.awaitAdminOutput("already has format 3", "operator", "upgrade")
	tr := w.load()
	tr.more(500)
	tr.finish()
	run := func(args ...string) string {
		cmd := exec.CommandContext(w.ctx, filepath.Join(old, "logd"), args...)
		if args[0] == "backup" { // older versions back up only from a node
			cmd.Env = w.adminEnv()
		}
		cmd.Stdin = strings.NewReader("from an old client\n")
		return testutil.CombinedOutput(t, cmd)
	}
	require.Contains(t, run("produce", "-address", w.proxy.Addr), "acked 1")
	next := w.nextOffset("client")
	require.Contains(t, run("consume", "-address", w.proxy.Addr, "-linearizable", "-from", fmt.Sprint(next-1)), "from an old client")
	require.Contains(t, run("backup", "-o", filepath.Join(t.TempDir(), "backup")), fmt.Sprintf("the records [0, %d)", next))
}
