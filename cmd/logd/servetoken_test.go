package main

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestServeRefusesATokenFileThatWouldLeaveItOpen(t *testing.T) {
	t.Parallel()
	got := logdIn(t, []string{"LOGD_TOKEN_FILE=secret"}, "", "serve", "-data-dir", t.TempDir(), "-listen", "127.0.0.1:0", "-ports-admin", "0")
	require.Equal(t, 1, got.code)
	require.Contains(t, got.stderr, "this server would require no token")
}
