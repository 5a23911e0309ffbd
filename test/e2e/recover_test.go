package e2e_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/export"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/test/exporttest"
	"github.com/logd-io/logd/test/harness"
)

// logd runs a command of the program under test.
func (w *world) logd(args ...string) string {
	w.t.Helper()
	return testutil.CombinedOutput(w.t, exec.CommandContext(w.ctx, filepath.Join(bin, "logd"), args...))
}

// Two of three nodes are gone permanently. The third continues with all its data as a new cluster, which new nodes
// can join and old ones cannot talk to.
func TestRecoverAfterTheMajorityIsLost(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	w := start(t)
	tr := w.load()
	tr.more(500)
	tr.finish()
	survivor := w.follower()
	want, err := w.ReadNode(w.ctx, survivor, w.nextOffset("client"))
	require.NoError(t, err)
	before := w.stats(survivor).GetNodeId()
	var lost []*harness.Node
	for _, n := range w.Nodes {
		require.NoError(t, n.Kill())
		if n != survivor {
			lost = append(lost, n)
			require.NoError(t, os.RemoveAll(n.DataDir))
		}
	}
	require.NoError(t, w.proxy.Kill())

	require.Contains(t, w.logd("inspect", "list", survivor.DataDir), before)
	require.Contains(t, w.logd("recover", "-no-gap", "-yes", survivor.DataDir), "==> Recovered: "+before)
	require.NoError(t, survivor.Start())
	require.NoError(t, w.NodeReady(w.ctx, survivor))
	next := uint64(len(want))
	got, err := w.ReadNode(w.ctx, survivor, next)
	require.NoError(t, err)
	require.NoError(t, harness.CompareLogs(want, got))

	require.NoError(t, w.proxy.Start())
	require.NoError(t, w.ProxyReady(w.ctx, w.proxy))
	off, err := produce(w.ctx, w.naive(), "after the loss")
	require.NoError(t, err)
	require.GreaterOrEqual(t, off, next, "no offset is given twice")
	for _, n := range lost {
		require.NoError(t, n.Start())
		require.NoError(t, w.NodeReady(w.ctx, n))
		got, err := w.ReadNode(w.ctx, n, off+1)
		require.NoError(t, err)
		require.NoError(t, harness.CompareLogs(want, got[:next]))
		require.Equal(t, "after the loss", string(got[off].GetValue()))
	}
	require.Len(t, w.peers(), 3)

	// The new cluster also survives the loss of the node that it was rebuilt from.
	w.until("all three nodes are voters", func() error { return w.checkVoters(3) })
	require.NoError(t, survivor.Kill())
	_, err = produce(w.ctx, w.naive(), "without the survivor")
	require.NoError(t, err)
}

// A backup taken under load has every record that was acknowledged before it. It matches the disk of a stopped
// node bit for bit, and can begin a new cluster in which its records have the same offsets.
func TestBackupAndRestore(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	w := start(t)
	tr := w.load()
	tr.more(300)
	n, dir, acked := w.follower(), t.TempDir(), tr.Acked()
	backup, export := filepath.Join(dir, "backup.logd"), filepath.Join(dir, "export.logd")
	f := w.Cert("admin")
	out := w.logd("backup", "-o", backup, "-address", n.RPC, "-timeout", "60s", "-ca-cert", f.CA, "-cert", f.Cert, "-key", f.Key)
	tr.more(300)
	tr.finish()
	want, err := w.ReadNode(w.ctx, n, w.nextOffset("client"))
	require.NoError(t, err)
	for _, n := range w.Nodes {
		require.NoError(t, n.Stop(w.ctx))
	}
	require.NoError(t, w.proxy.Kill())
	w.logd("inspect", "verify", n.DataDir)
	batches := exportedBatches(t, backup)
	next := uint64(batches[len(batches)-1].FirstOffset) + uint64(batches[len(batches)-1].Count)
	require.Contains(t, out, fmt.Sprintf("[0, %d)", next))
	require.GreaterOrEqual(t, next, acked)
	require.Less(t, next, uint64(len(want)))
	w.logd("inspect", "export", "-to", fmt.Sprint(next), "-o", export, n.DataDir)
	require.Equal(t, exportedBatches(t, export), batches)
	for _, n := range w.Nodes {
		require.NoError(t, os.RemoveAll(n.DataDir))
	}

	w.logd("inspect", "import", "-name", n.Name, "-i", backup, n.DataDir)
	w.up()
	for _, n := range w.Nodes {
		got, err := w.ReadNode(w.ctx, n, next)
		require.NoError(t, err)
		require.NoError(t, harness.CompareLogs(want[:next], got), n.Name)
	}
	off, err := produce(w.ctx, w.naive(), "after the restore")
	require.NoError(t, err)
	require.Greater(t, off, uint64(len(want)), "no offset is given twice")
}

// exportedBatches returns the batches of an export file, which must be complete.
func exportedBatches(t *testing.T, file string) (all []export.Batch) {
	t.Helper()
	_, all = exporttest.ReadFile(t, file)
	require.NotEmpty(t, all)
	return all
}

// checkVoters returns an error unless the leader's configuration has want voters.
func (w *world) checkVoters(want int) error {
	n := 0
	for _, p := range w.stats(w.leader()).GetPeers() {
		if p.GetVoter() {
			n++
		}
	}
	if n != want {
		return fmt.Errorf("%d voters, not %d", n, want)
	}
	return nil
}
