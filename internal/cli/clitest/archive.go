package clitest

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"os"
	"path"
	"testing"

	"github.com/stretchr/testify/require"
)

// Archive returns the contents of the files in a .tar.gz, keyed by base name. It fails the test if users other than the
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
