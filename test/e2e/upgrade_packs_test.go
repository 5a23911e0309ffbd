package e2e_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil/suite"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/test/harness"
)

// Topics, cursors, keys and jobs are in use while the nodes are upgraded and rolled back. Each version leads the other,
// verifies the packs of the other, and starts from its checkpoint. Then the cluster is upgraded again, and switches its format.
// The clients' histories have no violation.
func TestUpgradeLatestWithPacksKeysAndJobs(t *testing.T) {
	suite.Join(t, "upgrade")
	t.Parallel()
	old := oldPrograms(t)
	w := prepare(t, nil, withAppPrincipal, func(o *harness.Options) {
		o.Bin = old
		o.NodeConfig = "log { segment_size = \"256KiB\" }\n" // each erasure begins a segment
	})
	oldProxy := w.proxy
	currentProxy := w.addProxyOf(bin)
	w.up()
	c := newWorkload(w, "orders")
	drain := c.startConsumers()
	w.proxy = currentProxy // so that each version of the proxy has workers
	tasks := c.startTasks(oldProxy)
	for i, topic := range c.topics {
		// A roaming client that follows a topic waits for the records of another writer.
		writer := harness.InTopic(w.recordedConn(c.recorder, fmt.Sprint("unary ", i), w.Proxy[i], appPrincipal), topic)
		c.wg.Go(func() { c.runUnary(i, logv1.NewLogClient(writer)) })
		roaming := c.newRoamingClient(i, w.Proxy...)
		c.wg.Go(func() { roaming.run(300 + i) })
	}
	keys := w.startKeyLoad() // it uses both proxies, and keeps the leader flushing and compacting
	w.awaitNewPacks()
	for _, to := range []string{bin, old} {
		w.restart(w.Nodes[0], to)
		w.elect(w.Nodes[0]) // both followers have the other version
		keys.more()
		tasks.more()
		w.awaitNewPacks()
		for _, n := range w.Nodes[1:] {
			w.restart(n, to)
		}
		w.awaitNewPacks()
	}
	for _, n := range w.Nodes {
		w.restart(n, bin)
	}
	w.switchToNewestFormat()
	leader := w.leader()
	require.NoError(t, leader.Kill())
	keys.more()
	w.requireExitWith(leader, old)
	w.startWith(leader, bin)
	tasks.more()
	w.awaitNewPacks()
	w.requireFormat(newestFormat, w.Nodes...)
	w.requireStatesAgreed()
	keys.finish()
	tasks.drain()
	drain()
	c.finish()
}

// awaitNewPacks waits until every node has built or fetched further packs, and has taken another checkpoint. No node may
// have rejected a pack since its start.
func (w *world) awaitNewPacks() {
	w.t.Helper()
	progress := func(n *harness.Node) (packBytes, checkpoints float64) {
		m := w.metrics(n.Admin)
		for _, series := range []string{"logd_packs_mismatches_total", "logd_packs_corruptions_total"} {
			require.Contains(w.t, m, series)
			require.Zero(w.t, m[series], "%s of %s", series, n.Name)
		}
		return m["logd_packs_written_bytes_total"] + m["logd_packs_fetched_bytes_total"], m["logd_replica_checkpoints_total"]
	}
	var checks []func() error
	for _, n := range w.Nodes {
		bytesBefore, checkpointsBefore := progress(n)
		checks = append(checks, func() error {
			packBytes, checkpoints := progress(n)
			if packBytes == bytesBefore || checkpoints == checkpointsBefore {
				return fmt.Errorf("%s has %.0f more bytes of packs, and %.0f more checkpoints", n.Name, packBytes-bytesBefore, checkpoints-checkpointsBefore)
			}
			return nil
		})
	}
	for _, check := range checks {
		w.until("new packs and a checkpoint", check)
	}
}
