package e2e_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/test/harness"
)

// A cluster under load is upgraded from the programs in LOGD_OLD_BIN to the current ones, a node at a time. The
// load goes through an old proxy, and through a current one. No client sees an error, and all nodes have the
// same records. The test also downgrades, since an upgrade may have to be undone.
func TestUpgrade(t *testing.T) {
	t.Parallel()
	old := oldPrograms(t)
	for name, proxies := range map[string]string{"through an old proxy": old, "through a current proxy": bin} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := prepare(t, nil, func(o *harness.Options) { o.Bin = old })
			w.proxy.Path = filepath.Join(proxies, "logproxy")
			w.up()
			tr := w.load()
			tr.more(200)
			for _, to := range []string{bin, old, bin} {
				for _, n := range w.Nodes {
					w.restart(n, to)
					tr.more(100)
				}
			}
			t.Logf("longest wait %v", tr.LongestWait())
			tr.finish()
		})
	}
}

// A follower catches up with a leader of the other version, even if that takes many replication requests of the
// maximum size.
func TestUpgradeCatchingUp(t *testing.T) {
	t.Parallel()
	old := oldPrograms(t)
	for name, c := range map[string]struct{ leader, follower string }{
		"an old follower": {bin, old},
		"an old leader":   {old, bin},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			const records, size = 200, 300 << 10
			w := startStable(t, func(o *harness.Options) { o.Bin = old }) // so the format is one that both versions read
			if c.leader != old {
				for _, n := range w.Nodes {
					w.restart(n, c.leader)
				}
			}
			n := w.follower()
			w.kill(n)
			_, err := harness.Produce(w.ctx, w.naive(), size, func(sent int) bool { return sent < records })
			require.NoError(t, err)
			n.Path = filepath.Join(c.follower, "logd")
			require.NoError(t, n.Start())
			require.NoError(t, w.NodeReady(w.ctx, n))
			want, err := harness.ReadTo(w.ctx, w.dial("client", w.leader()), 0, records)
			require.NoError(t, err)
			require.Len(t, want, records)
			w.requireRecords(n, want)
		})
	}
}

// The process on a copied data directory also exits when it or the cluster runs the old programs.
func TestUpgradeTwoProcessesWithOneID(t *testing.T) {
	t.Parallel()
	old := oldPrograms(t)
	t.Run("the copy runs the old version", func(t *testing.T) {
		t.Parallel()
		w := startStable(t, func(o *harness.Options) { o.Bin = old }) // so the copy can read its data
		for _, n := range w.Nodes {
			w.restart(n, bin)
		}
		requireCopyExits(w, old)
	})
	t.Run("the cluster runs the old version", func(t *testing.T) {
		t.Parallel()
		requireCopyExits(startStable(t, func(o *harness.Options) { o.Bin = old }), bin)
	})
	t.Run("another node runs the old version", func(t *testing.T) {
		t.Parallel()
		w := prepare(t, nil, withLongHeartbeat)
		w.Nodes[2].Path = filepath.Join(old, "logd") // the last node, since the test copies the first follower
		w.up()
		requireCopyExits(w, bin)
	})
}

// oldPrograms returns the folder with the programs of the release from which the upgrade starts.
func oldPrograms(t *testing.T) string { return programsIn(t, "LOGD_OLD_BIN") }

// programsBeforeTopics returns the folder with the programs of the last release without topics.
func programsBeforeTopics(t *testing.T) string { return programsIn(t, "LOGD_BEFORE_TOPICS_BIN") }

// programsBeforePacks returns the folder with the programs of the last release of format 2.
func programsBeforePacks(t *testing.T) string { return programsIn(t, "LOGD_BEFORE_PACKS_BIN") }

// programsIn skips the test only outside the two upgrade targets. Inside them, a skip would hide a misnamed test.
func programsIn(t *testing.T, variable string) string {
	t.Helper()
	dir := os.Getenv(variable)
	if dir == "" && os.Getenv("LOGD_OLD_BIN") == "" {
		t.Skip(variable + " is not set; run make upgrade or make upgrade-older")
	}
	require.NotEmpty(t, dir, "%s is not set; make upgrade-older sets it for the tests named TestUpgradeOlder…", variable)
	return dir
}

// restart stops a node, starts it with the program in that folder, and waits until it is ready.
func (w *world) restart(n *harness.Node, programs string) {
	w.t.Helper()
	w.stop(n)
	w.startWith(n, programs)
}

// requireExitWith starts a node with the program in that folder, which must fail.
func (w *world) requireExitWith(n *harness.Node, programs string) {
	w.t.Helper()
	n.Path = filepath.Join(programs, "logd")
	require.NoError(w.t, n.Start())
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
	n.Path = filepath.Join(programs, "logd")
	require.NoError(w.t, n.Start())
	require.NoError(w.t, w.NodeReady(w.ctx, n))
}
