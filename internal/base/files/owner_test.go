package files_test

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/pkg/tlsconf"
	"github.com/logd-io/logd/pkg/vfs"
)

// The service's user can read the files that root writes for it.
func TestFilesWrittenByRootBelongToTheDirectorysOwner(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("the test needs root, since only root can write for others")
	}
	const user, group = 65534, 65533
	home := t.TempDir()
	require.NoError(t, os.Chown(home, user, group))
	fsys := vfs.OS{}
	data := filepath.Join(home, "data")
	require.NoError(t, fsys.MkdirAll(filepath.Join(data, "raft")))
	require.NoError(t, vfs.WriteFileAtomic(fsys, filepath.Join(data, "raft", "cluster-id"), []byte("x")))
	lock, err := fsys.Lock(filepath.Join(data, "lock"))
	require.NoError(t, err)
	require.NoError(t, lock.Close())
	require.NoError(t, tlsconf.CreateCA(tlsconf.CAParams{
		Cluster: "c", CertFile: filepath.Join(home, "ca.pem"), KeyFile: filepath.Join(home, "ca-key.pem"), ValidFor: 1e15,
	}))
	files := 0
	require.NoError(t, filepath.Walk(home, func(path string, info os.FileInfo, err error) error {
		files++
		stat, ok := info.Sys().(*syscall.Stat_t)
		require.True(t, ok)
		require.Equal(t, []uint32{user, group}, []uint32{stat.Uid, stat.Gid}, path)
		return err
	}))
	require.Equal(t, 7, files)
}
