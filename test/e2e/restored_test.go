package e2e_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/consensus/election"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/pkg/vfs"
	"github.com/logd-io/logd/test/harness"
)

// restoreMachine kills all nodes, and restores one from an old copy of its disk. It starts that node and a node that
// missed the newest records. The only node with the complete log stays down.
func (w *world) restoreMachine(tr *traffic) (complete, restored *harness.Node) {
	t := w.t
	tr.more(200)
	complete, restored = w.leader(), w.follower()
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
	w.logs(restored.Process, "withholds its vote until these voters respond: "+complete.Name)
	require.EqualValues(t, 1, w.gauge(restored.Admin, "logd_replica_vote_withheld"))
	require.Zero(t, w.metric(lagging, "logd_replica_vote_withheld"))
	return complete, restored
}

// No acknowledged record is lost if the node with the complete log returns.
func TestAMachineIsRestoredFromACopy(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	w := start(t)
	tr := w.load()
	complete, _ := w.restoreMachine(tr)
	require.NoError(t, complete.Start())
	require.NoError(t, w.Ready(w.ctx))
	tr.finish()
}

func TestAnOperatorForcesTheVoteOfARestoredNode(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	w := start(t)
	complete, restored := w.restoreMachine(w.load())
	run := func(args ...string) (string, error) {
		out, err := exec.CommandContext(w.ctx, filepath.Join(bin, "logd"), args...).CombinedOutput()
		return string(out), err
	}
	out, _ := run("status", "-admin", restored.Admin)
	require.Contains(t, out, "force-vote")
	force := func(cert string, more ...string) (string, error) {
		f := w.Cert(cert)
		args := []string{"operator", "raft", "force-vote", "-address", restored.RPC, "-ca-cert", f.CA, "-cert", f.Cert, "-key", f.Key}
		return run(append(args, more...)...)
	}
	out, err := force("admin")
	require.Error(t, err)
	require.Contains(t, out, "nothing was changed")
	_, err = force("client", "-yes")
	require.Error(t, err)
	w.logs(restored.Process, "denied.*ForceVote")

	out, err = force("admin", "-yes")
	require.NoError(t, err, out)
	require.Contains(t, out, "votes without waiting for "+complete.Name)
	w.logs(restored.Process, "allowed.*ForceVote.*admin")
	require.NoError(t, w.NodeReady(w.ctx, restored))
	require.Zero(t, w.gauge(restored.Admin, "logd_replica_vote_withheld"))

	out, err = force("admin", "-yes")
	require.Error(t, err)
	require.Contains(t, out, "vote was not forced")
}
