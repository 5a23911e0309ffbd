package wholefile_test

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wholefile"
)

func text(s string) func(io.Writer) error {
	return func(w io.Writer) error {
		_, err := io.WriteString(w, s)
		return err
	}
}

func TestAFailedReplaceLeavesTheOldFileAlone(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "key")
	require.NoError(t, wholefile.Replace(file, 0o600, text("old")))
	require.ErrorIs(t, wholefile.Replace(file, 0o600, func(w io.Writer) error {
		return errors.Join(text("half")(w), syscall.ENOSPC)
	}), syscall.ENOSPC)
	require.Equal(t, "old", testutil.ReadFile(t, file))
	left, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Len(t, left, 1)
}

func TestReplaceLeavesTheTargetOfASymlinkAlone(t *testing.T) {
	dir := t.TempDir()
	target, link := filepath.Join(dir, "target"), filepath.Join(dir, "link")
	require.NoError(t, wholefile.Create(target, 0o600, text("old")))
	require.NoError(t, os.Symlink(target, link))
	require.ErrorIs(t, wholefile.Create(link, 0o644, text("new")), fs.ErrExist)
	require.NoError(t, wholefile.Replace(link, 0o644, text("new")))
	require.Equal(t, "old", testutil.ReadFile(t, target))
	require.Equal(t, "new", testutil.ReadFile(t, link))
	info, err := os.Lstat(link)
	require.NoError(t, err)
	require.EqualValues(t, 0o644, info.Mode())
}
