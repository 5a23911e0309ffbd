package e2e_test

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/test/harness"
)

// No program reads the output of the nodes and the proxy. The cluster still forms and accepts records, also
// after its leader is gone.
func TestUnreadLogOutputDoesNotBlock(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	w := prepare(t, nil)
	all := []*harness.Process{w.proxy.Process}
	for _, n := range w.Nodes {
		all = append(all, n.Process)
	}
	logs := make([]string, len(all))
	for i, p := range all {
		logs[i], p.Log = p.Log, fullPipe(t)
	}
	require.NoError(t, w.Start())
	for i, p := range all {
		p.Log = logs[i] // a failed test shows the end of this file
	}
	require.NoError(t, w.Ready(w.ctx))
	conn := w.naive()
	_, err := produce(w.ctx, conn, "x")
	require.NoError(t, err)
	require.NoError(t, w.leader().Kill())
	_, err = produce(w.ctx, conn, "y")
	require.NoError(t, err)
	for _, p := range all {
		if p.IsRunning() {
			require.NoError(t, p.Stop(w.ctx), "shutdown does not block on log output either")
		}
	}
}

// fullPipe returns the path of a pipe that is open for reading, and full.
func fullPipe(t *testing.T) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "log")
	require.NoError(t, syscall.Mkfifo(path, 0o600))
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	require.NoError(t, err)
	t.Cleanup(func() { _ = f.Close() })
	testutil.FillPipe(t, f)
	return path
}
