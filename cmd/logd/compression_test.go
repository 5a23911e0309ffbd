package main

import (
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCompressionInCommandsAndHTTP(t *testing.T) {
	c, user, _ := oneNode(t)
	require.Contains(t, user.ok("topic create -compression zstd logs"), "Compression: zstd")
	require.Regexp(t, `"compression": ?"zstd"`, user.ok("topic describe -format json logs"))
	require.NotContains(t, callTopicRoute(t, c, http.MethodPatch, "logs?compression=none"), "compression")
	require.Contains(t, callTopicRoute(t, c, http.MethodPatch, "logs?compression=zstd"), `"compression":"zstd"`)
	require.Contains(t, user.ok("topic set -retain-age 1h logs"), "Compression: zstd")
	require.NotContains(t, user.ok("topic set -compression none logs"), "Compression")
	require.Contains(t, user.exitsWith(2, "topic set -compression lz4 logs").stderr, "write zstd or none")
}
