package vfs

import (
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCloseReleasesALockWhoseDescriptorAChildShares(t *testing.T) {
	name := filepath.Join(t.TempDir(), "lock")
	lock, err := OS{}.Lock(name)
	require.NoError(t, err)
	shared, err := syscall.Dup(int(lock.(fileLock).Fd())) // as fork does
	require.NoError(t, err)
	defer syscall.Close(shared)
	require.NoError(t, lock.Close())

	lock, err = OS{}.Lock(name)
	require.NoError(t, err)
	require.NoError(t, lock.Close())
}
