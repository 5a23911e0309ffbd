package e2e_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/test/harness"
)

// On ext4 with a journal, a sync of the log flushes the disk once. Without zeros ahead of the log's end it takes two
// flushes.
func TestSystemACommitIsOneFlush(t *testing.T) {
	suite.Join(t, "system")
	t.Parallel()
	if out, err := exec.CommandContext(t.Context(), "losetup", "--find").CombinedOutput(); err != nil {
		t.Skipf("the test needs a loop device: %v: %s", err, out)
	}
	if !inOwnNetwork(t) {
		return
	}
	require.NoError(t, unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""))
	require.NoError(t, harness.IP("link set lo up"))
	w := prepare(t, nil, func(o *harness.Options) { o.Nodes = 1 })
	node := w.Nodes[0]
	flushes := mountExt4(t, node.DataDir)
	w.up()

	const commits = 400
	log, before := logv1.NewLogClient(w.naive()), flushes()
	for range commits {
		_, err := log.Produce(w.ctx, &logv1.ProduceRequest{Record: &logv1.Record{Value: make([]byte, 8000)}})
		require.NoError(t, err)
	}
	perCommit := float64(flushes()-before) / commits
	t.Logf("%.2f flushes per commit", perCommit)
	require.GreaterOrEqual(t, perCommit, 1.0)
	require.Less(t, perCommit, 1.3)
}

// mountExt4 mounts a new filesystem at dir. It returns a function that counts the flushes of its disk.
func mountExt4(t *testing.T, dir string) (flushes func() int) {
	t.Helper()
	image := filepath.Join(t.TempDir(), "disk")
	require.NoError(t, os.MkdirAll(dir, 0o700))
	for _, args := range [][]string{{"mkfs.ext4", "-q", "-j", image, "1G"}, {"mount", "-o", "loop,noinit_itable", image, dir}} {
		testutil.CombinedOutput(t, exec.CommandContext(t.Context(), args[0], args[1:]...))
	}
	t.Cleanup(func() { require.NoError(t, unix.Unmount(dir, unix.MNT_DETACH)) })
	require.NoError(t, os.Chmod(dir, 0o700))
	var st unix.Stat_t
	require.NoError(t, unix.Stat(dir, &st))
	return func() int {
		const flushField = 15
		stat := testutil.ReadFile(t, fmt.Sprintf("/sys/dev/block/%d:%d/stat", unix.Major(st.Dev), unix.Minor(st.Dev)))
		n, err := strconv.Atoi(strings.Fields(stat)[flushField])
		require.NoError(t, err)
		return n
	}
}
