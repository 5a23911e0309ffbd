package agent_test

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/pkg/agent"
)

// Two processes in one data directory would be two nodes with one id.
func TestDataDirHasOneOwner(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	c := w.config("n1", 1)
	a, err := agent.Open(c, agent.Deps{})
	require.NoError(t, err)
	_, err = agent.Open(c, agent.Deps{})
	require.ErrorContains(t, err, "in use by another logd process")
	require.NoError(t, a.Close())
	a, err = agent.Open(c, agent.Deps{})
	require.NoError(t, err)
	require.NoError(t, a.Close())
}

// If a file that the configuration names is missing, Open fails without creating the data directory.
func TestNoDataDirWithoutACertificate(t *testing.T) {
	t.Parallel()
	c := newWorld(t).config("n1", 1)
	c.TLS.CertFile += ".moved"
	_, err := agent.Open(c, agent.Deps{})
	require.ErrorContains(t, err, "tls.cert_file")
	require.NoDirExists(t, c.DataDir)
}

// A new data directory is accessible only to its owner. One that others can access causes only a
// warning, since some volumes are mounted like that.
func TestDataDirOpenToOthersCausesAWarning(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	c := w.config("n1", 1)
	logOfOpen := func() string {
		var log bytes.Buffer
		a, err := agent.Open(c, agent.Deps{Logger: hclog.New(&hclog.LoggerOptions{Output: &log})})
		require.NoError(t, err)
		require.NoError(t, a.Close())
		return log.String()
	}
	const warning = "data_dir is open to users other than its owner"
	require.NotContains(t, logOfOpen(), warning)
	info, err := os.Stat(c.DataDir)
	require.NoError(t, err)
	require.Equal(t, os.FileMode(0o700), info.Mode().Perm())
	for _, mode := range []os.FileMode{0o710, 0o740, 0o770, 0o701, 0o755} {
		require.NoError(t, os.Chmod(c.DataDir, mode))
		require.Contains(t, logOfOpen(), warning, "%v", mode)
	}
}

// An import with a wrong -name leaves a single node whose name differs from the name in its data. Such a node never
// elects a leader.
func TestASingleNodeReportsDataOfAnotherName(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	c := w.config("n1", 1)
	n := w.start(c)
	n.waitUntil("ready", isReady)
	n.crash()
	other := w.config("n2", 0)
	other.DataDir = c.DataDir
	n = w.start(other)
	testutil.Eventually(t, timeout, func() error {
		if why := fmt.Sprint(n.NotReady()); !strings.Contains(why, "but its certificate names n2") {
			return errors.New(why)
		}
		return nil
	})
}

// The node starts on the empty mount point and waits for the others. Then its disk is mounted.
func TestANodeWritesNothingIntoADirectoryThatReplacesItsOwn(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	c := w.config("n1", 3)
	n := w.start(c)
	require.NoError(t, os.Rename(c.DataDir, c.DataDir+".hidden"))
	require.NoError(t, os.Mkdir(c.DataDir, 0o700))
	w.start(w.config("n2", 3))
	w.start(w.config("n3", 3))
	require.ErrorContains(t, <-n.ended, "is not the directory in which this node started")
	require.NoError(t, n.Close())
	files, err := os.ReadDir(c.DataDir)
	require.NoError(t, err)
	for _, f := range files {
		require.Equal(t, "gossip.snapshot", f.Name(), "only the gossip snapshot, which holds just hints, bypasses the check")
	}
}

// A node that kept running after its files were removed would acknowledge records that are only in deleted files.
func TestANodeEndsWhenItsFilesAreRemoved(t *testing.T) {
	t.Parallel()
	for _, part := range []string{".", "raft", "raft/log"} {
		t.Run(part, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t)
			c := w.config("n1", 1)
			n := w.start(c)
			n.waitUntil("ready", isReady)
			require.NoError(t, os.Rename(filepath.Join(c.DataDir, part), c.DataDir+".old"))
			require.ErrorContains(t, <-n.ended, "is not the directory in which this node started")
		})
	}
}
