package testutil

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

// ReadFile returns the text of a file. It fails the test if the file cannot be read.
func ReadFile(t testing.TB, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	require.NoError(t, err)
	return string(text)
}
