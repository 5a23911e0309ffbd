package vfs

import (
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestMkdirAllRepeatsAnInterruptedSync(t *testing.T) {
	for interrupted := range 3 {
		root := t.TempDir()
		dir, parents := filepath.Join(root, "a/b/c"), []string{root, filepath.Join(root, "a"), filepath.Join(root, "a/b")}
		var synced []string
		failing := parents[interrupted]
		syncDir := func(dir string) error {
			if dir == failing {
				return syscall.EIO
			}
			synced = append(synced, dir)
			return nil
		}
		for range 2 {
			require.ErrorIs(t, OS{}.mkdirAll(dir, syncDir), syscall.EIO)
		}
		failing = ""
		require.NoError(t, OS{}.mkdirAll(dir, syncDir))
		require.Subset(t, synced, parents)
	}
}

func TestMkdirAllAcceptsADirectoryWhoseParentCannotBeSynced(t *testing.T) {
	for _, refusal := range []error{syscall.EACCES, syscall.EROFS, syscall.EINVAL, syscall.ENOTSUP} {
		dir, syncDir := t.TempDir(), func(string) error { return refusal }
		require.NoError(t, OS{}.mkdirAll(dir, syncDir))
		require.ErrorIs(t, OS{}.mkdirAll(filepath.Join(dir, "new"), syncDir), refusal)
	}
}
