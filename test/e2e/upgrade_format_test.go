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

// startFormat2 starts the nodes and w.proxy from the programs of format 2 in the folder old, and a current proxy.
func startFormat2(t *testing.T, tweak func(*harness.Options)) (w *world, old string, current *harness.Proxy) {
	old = programsBeforePacks(t)
	w = prepare(t, nil, tweak, func(o *harness.Options) { o.Bin = old })
	current = w.addProxyOf(bin)
	w.up()
	require.EqualValues(t, 2, w.stats(w.Nodes[0]).GetFormat())
	return w, old, current
}

// upgradeWithoutWaiting restarts one node at a time, although none becomes ready. The switch follows the last stop.
func (w *world) upgradeWithoutWaiting() {
	w.t.Helper()
	w.upgradeTooEarly(w.Nodes[0])
	w.upgradeTooEarly(w.Nodes[1])
	w.restart(w.Nodes[2], bin)
	require.NoError(w.t, w.Ready(w.ctx))
}

// Topics, cursors and queues are in use through an old proxy while the nodes switch from format 2. The history has no
// violation, and old nodes are refused without harm to their data.
func TestUpgradeOlderSwitchesTheFormatUnderLoad(t *testing.T) {
	t.Parallel()
	w, old, current := startFormat2(t, withAppPrincipal)
	c := newWorkload(w, "orders", "audit")
	c.startNaive()
	drain, tasks := c.startConsumers(), c.startTasks(current, 2)
	c.more()
	w.forceCheckpoint(w.Nodes[0], w.proxy)
	w.upgradeWithoutWaiting()
	c.startRoaming()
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
	w.bootWith(old, late)
	w.awaitNotReadyReason(late, "this cluster uses format 3")
	w.restart(late, bin)
}

// The proxy, commands, backups and mirror of a release work against a cluster that began in the newest format.
func TestUpgradeLatestProgramsUseANewCluster(t *testing.T) {
	t.Parallel()
	old := oldPrograms(t)
	useNewCluster(t, old).requireMirrorWith(old)
}

func TestUpgradeOlderProgramsWithoutPartitionsUseANewCluster(t *testing.T) {
	t.Parallel()
	old := bridgePrograms(t)
	useNewCluster(t, old).requireMirrorWith(old)
}

func TestUpgradeOlderProgramsWithoutPacksUseANewCluster(t *testing.T) {
	t.Parallel()
	old := programsBeforePacks(t)
	useNewCluster(t, old).requireMirrorWith(old)
}

func TestUpgradeOlderProgramsWithoutTopicsUseANewCluster(t *testing.T) {
	t.Parallel()
	useNewCluster(t, programsBeforeTopics(t))
}

// useNewCluster runs the proxy and the commands in the folder old against current nodes.
func useNewCluster(t *testing.T, old string) *world {
	w := prepare(t, nil)
	w.proxy.Path = filepath.Join(old, "logproxy")
	w.up()
	w.awaitAdminOutput(fmt.Sprint("already has format ", newestFormat), "operator", "upgrade")
	tr := w.load()
	tr.more(500)
	tr.finish()
	run := func(args ...string) string {
		cmd := exec.CommandContext(w.ctx, filepath.Join(old, "logd"), args...)
		cmd.Stdin = strings.NewReader("from an old client\n")
		return testutil.CombinedOutput(t, cmd)
	}
	require.Contains(t, run("produce", "-address", w.proxy.Addr), "acked 1")
	next := w.nextOffset("client")
	require.Contains(t, run("consume", "-address", w.proxy.Addr, "-linearizable", "-from", fmt.Sprint(next-1)), "from an old client")

	backup := filepath.Join(t.TempDir(), "backup")
	require.Contains(t, w.admin(old, "backup", "-o", backup), fmt.Sprintf("the records [0, %d)", next))
	restored := prepare(t, nil, func(o *harness.Options) { o.Nodes = 1 })
	restored.logd("inspect", "import", "-i", backup, "-name", restored.Nodes[0].Name, restored.Nodes[0].DataDir)
	restored.up()
	w.requireCopyIn(restored)
	return w
}

// requireMirrorWith copies the cluster to another current one, with the mirror in the folder old.
func (w *world) requireMirrorWith(old string) {
	target := prepare(w.t, nil, func(o *harness.Options) { o.Nodes = 1 })
	target.up()
	mirror := harness.NewMirror(w.Cluster, target.Cluster, "*")
	mirror.Path = filepath.Join(old, "logd")
	require.NoError(w.t, mirror.Start())
	w.t.Cleanup(func() { require.NoError(w.t, mirror.Close()) })
	next := w.nextOffset("client")
	w.until("the mirror copies", func() error {
		if target.nextOffset("client") < next {
			return fmt.Errorf("its log ends with\n%s", mirror.Tail(5))
		}
		return nil
	})
	w.requireCopyIn(target)
}

// requireCopyIn requires that another cluster has the records of the topic default.
func (w *world) requireCopyIn(other *world) {
	w.t.Helper()
	want, err := w.ReadNode(w.ctx, w.leader(), w.nextOffset("client"))
	require.NoError(w.t, err)
	other.requireRecords(other.Nodes[0], want)
}
