package e2e_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/pkg/replica/election"
	"github.com/logd-io/logd/pkg/vfs"
	"github.com/logd-io/logd/test/harness"
)

// All nodes are killed, and one is restored from an old copy of its disk. That node and a node that missed the newest
// records start first, before the only node with the complete log. No acknowledged record is lost.
func TestAMachineIsRestoredFromACopy(t *testing.T) {
	t.Parallel()
	w := start(t)
	tr := w.load()
	tr.more(200)
	whole, old := w.leader(), w.follower()
	var late *harness.Node
	for _, n := range w.Nodes {
		if n != whole && n != old {
			late = n
		}
	}
	require.NoError(t, old.Kill())
	before := filepath.Join(t.TempDir(), "copy")
	require.NoError(t, os.CopyFS(before, os.DirFS(old.DataDir)))
	require.NoError(t, old.Start())
	require.NoError(t, w.NodeReady(w.ctx, old))

	copied := w.stats(old).GetLastIndex()
	w.until("the third node has on disk that the copy is old", func() error {
		frontiers := election.Open(vfs.OS{}, filepath.Join(late.DataDir, "raft"), "", hclog.NewNullLogger())
		if newest := frontiers.Of(w.stats(old).GetNodeId()); newest.Index <= copied {
			return fmt.Errorf("it knows of entry %d, and the copy may have %d", newest.Index, copied)
		}
		return nil
	})
	require.NoError(t, late.Kill())
	tr.more(500)
	tr.halt()
	w.kill(whole, old)
	require.NoError(t, os.RemoveAll(old.DataDir))
	require.NoError(t, os.Rename(before, old.DataDir))
	require.NoError(t, os.Chmod(old.DataDir, 0o700))
	require.NoError(t, old.Start())
	require.NoError(t, late.Start())
	w.logs(old.Process, "waits for silent voters")
	require.NoError(t, whole.Start())

	require.NoError(t, w.Ready(w.ctx))
	tr.finish()
}
