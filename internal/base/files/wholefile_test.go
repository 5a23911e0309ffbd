package files_test

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/files"
	"github.com/logd-io/logd/internal/testutil"
)

func text(s string) func(io.Writer) error {
	return func(w io.Writer) error {
		_, err := io.WriteString(w, s)
		return err
	}
}

// contents returns the name and content of each file in dir.
func contents(t *testing.T, dir string) (all []string) {
	files, err := os.ReadDir(dir)
	require.NoError(t, err)
	for _, f := range files {
		all = append(all, f.Name()+": "+testutil.ReadFile(t, filepath.Join(dir, f.Name())))
	}
	return all
}

func TestAFailureLeavesNoPartOfAFile(t *testing.T) {
	for name, c := range map[string]struct {
		write, sync, syncDir error
		left                 string
	}{
		"write":              {write: syscall.EIO, left: "key: old"},
		"sync":               {sync: syscall.EIO, left: "key: old"},
		"sync of the folder": {syncDir: syscall.EIO, left: "key: new"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			file := filepath.Join(dir, "key")
			files.FailSyncs(t, c.sync, c.syncDir)
			write := func(w io.Writer) error { return errors.Join(text("new")(w), c.write) }
			require.ErrorIs(t, files.Create(file, 0o600, write), syscall.EIO)
			require.Empty(t, contents(t, dir))

			require.NoError(t, os.WriteFile(file, []byte("old"), 0o600))
			require.ErrorIs(t, files.Replace(file, 0o600, write), syscall.EIO)
			require.Equal(t, []string{c.left}, contents(t, dir))
		})
	}
}

func TestCreateNeedsNeitherLinksNorDirectorySyncs(t *testing.T) {
	for _, refusal := range []error{syscall.EINVAL, syscall.ENOTSUP, syscall.EACCES} {
		dir := t.TempDir()
		files.FailLinks(t, refusal)
		files.FailSyncs(t, nil, refusal)
		require.NoError(t, files.Create(filepath.Join(dir, "key"), 0o600, text("new")))
		require.Equal(t, []string{"key: new"}, contents(t, dir))
	}
}

func TestCreateKeepsAFileThatAppearsDuringTheWrite(t *testing.T) {
	for _, hasLinks := range []bool{true, false} {
		if !hasLinks {
			files.FailLinks(t, syscall.ENOTSUP)
		}
		dir := t.TempDir()
		file := filepath.Join(dir, "key")
		require.ErrorIs(t, files.Create(file, 0o600, func(io.Writer) error {
			return files.Create(file, 0o600, text("other"))
		}), fs.ErrExist)
		require.Equal(t, []string{"key: other"}, contents(t, dir))
	}
}

func TestReplaceLeavesTheTargetOfASymlinkAlone(t *testing.T) {
	dir := t.TempDir()
	target, link := filepath.Join(dir, "target"), filepath.Join(dir, "link")
	require.NoError(t, files.Create(target, 0o600, text("old")))
	require.NoError(t, os.Symlink(target, link))
	require.ErrorIs(t, files.Create(link, 0o644, text("new")), fs.ErrExist)
	require.NoError(t, files.Replace(link, 0o644, text("new")))
	require.Equal(t, "old", testutil.ReadFile(t, target))
	require.Equal(t, "new", testutil.ReadFile(t, link))
	info, err := os.Lstat(link)
	require.NoError(t, err)
	require.EqualValues(t, 0o644, info.Mode())
}
