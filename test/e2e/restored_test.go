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
	complete, restored := w.leader(), w.follower()
	var lagging *harness.Node
	for _, n := range w.Nodes {
		if n != complete && n != restored {
			lagging = n
		}
	}
	require.NoError(t, restored.Kill())
	backupDir := filepath.Join(t.TempDir(), "copy")
	require.NoError(t, os.CopyFS(backupDir, os.DirFS(restored.DataDir)))
	require.NoError(t, restored.Start())
	require.NoError(t, w.NodeReady(w.ctx, restored))

	copied := w.stats(restored).GetLastIndex()
	w.until("the third node has stored a frontier that is newer than the copy", func() error {
		frontiers := election.Open(vfs.OS{}, filepath.Join(lagging.DataDir, "raft"), "", hclog.NewNullLogger())
		if newest := frontiers.Of(w.stats(restored).GetNodeId()); newest.Index <= copied {
			return fmt.Errorf("the frontier is entry %d, and the copy may have entry %d", newest.Index, copied)
		}
		return nil
	})
	require.NoError(t, lagging.Kill())
	tr.more(500)
	tr.halt()
	w.kill(complete, restored)
	require.NoError(t, os.RemoveAll(restored.DataDir))
	require.NoError(t, os.Rename(backupDir, restored.DataDir))
	require.NoError(t, os.Chmod(restored.DataDir, 0o700))
	require.NoError(t, restored.Start())
	require.NoError(t, lagging.Start())
	w.logs(restored.Process, "until the silent voters answer")
	require.NoError(t, complete.Start())

	require.NoError(t, w.Ready(w.ctx))
	tr.finish()
}
