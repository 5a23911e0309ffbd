// Package exporttest reads exports and backups for tests.
package exporttest

import (
	"bytes"
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/export"
	"github.com/logd-io/logd/internal/testutil"
)

// Read returns the header and all batches of an export. It fails the test if the export is corrupt.
func Read(t testing.TB, file io.Reader) (h export.Header, all []export.Batch) {
	t.Helper()
	x, err := export.NewReader(file)
	require.NoError(t, err)
	for {
		b, err := x.Next()
		if errors.Is(err, io.EOF) {
			return x.Header, all
		}
		require.NoError(t, err)
		b.Records = bytes.Clone(b.Records)
		all = append(all, *b)
	}
}

// ReadFile is Read for the export at path.
func ReadFile(t testing.TB, path string) (export.Header, []export.Batch) {
	t.Helper()
	return Read(t, strings.NewReader(testutil.ReadFile(t, path)))
}
