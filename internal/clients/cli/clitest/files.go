package clitest

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
)

// Archive returns the contents of the files in a .tar.gz, by base name. It fails the test if users other than the
// owner may read a file.
func Archive(t *testing.T, file string) map[string]string {
	t.Helper()
	b, err := os.ReadFile(file)
	require.NoError(t, err)
	z, err := gzip.NewReader(bytes.NewReader(b))
	require.NoError(t, err)
	files := map[string]string{}
	for r := tar.NewReader(z); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return files
		}
		require.NoError(t, err)
		if h.Typeflag != tar.TypeReg {
			continue
		}
		require.EqualValues(t, 0o600, h.Mode, h.Name)
		text, err := io.ReadAll(r)
		require.NoError(t, err)
		files[path.Base(h.Name)] = string(text)
	}
}

// ReadFiles returns the mode and content of each file below dir, by its relative path.
func ReadFiles(t *testing.T, dir string, isSkipped func(path string) bool) map[string]string {
	t.Helper()
	files := map[string]string{}
	require.NoError(t, filepath.WalkDir(dir, func(path string, entry os.DirEntry, err error) error {
		if err != nil || entry.IsDir() || isSkipped(path) {
			return err
		}
		info, err := entry.Info()
		require.NoError(t, err)
		files[strings.TrimPrefix(path, dir+"/")] = fmt.Sprint(info.Mode(), " ", testutil.ReadFile(t, path))
		return nil
	}))
	return files
}
