package main

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/process/telemetry"
	"github.com/logd-io/logd/internal/proxy/auth/tokens"
	"github.com/logd-io/logd/internal/testutil"
)

func TestTokenAdd(t *testing.T) {
	path := filepath.Join(t.TempDir(), "tokens")
	add := func(args ...string) (code int, output string) {
		var out bytes.Buffer
		env := cli.Env{Stdout: &out, Stderr: &out}
		code = cli.Main(t.Context(), "logproxy", "1.2.3", commands(telemetry.ReadBuild("1.2.3")), env, append([]string{"token", "add", "-file", path}, args...))
		return code, strings.TrimSpace(out.String())
	}
	_, lasting := add("shop")
	require.Len(t, strings.Fields(testutil.ReadFile(t, path)), 2, "older proxies must read a line without an expiry")
	testutil.ReplaceFile(t, path, "\ufeff"+testutil.ReadFile(t, path)+"# no line feed follows")
	_, expiring := add("-expires", "90d", "shop")
	file, err := tokens.Open(path)
	require.NoError(t, err)
	require.Zero(t, file.Find(lasting).Expires)
	require.WithinDuration(t, time.Now().Add(90*24*time.Hour), file.Find(expiring).Expires, time.Hour)

	before := testutil.ReadFile(t, path)
	require.NotContains(t, before, expiring)
	for _, args := range [][]string{{}, {"a", "b"}, {"sso:ann"}, {"-expires", "", "shop"}, {"-expires", "0", "shop"}, {"-expires", "2020-01-01T00:00:00Z", "shop"}} {
		code, output := add(args...)
		require.Equal(t, cli.ExitUsage, code, output)
	}
	require.Equal(t, before, testutil.ReadFile(t, path))

	for text, why := range map[string]string{"\xff\xfe#\x00\n\x00": "UTF-16", strings.Repeat("a", 64) + " shop 90d\n": "line 1: after the principal, write an expiry"} {
		require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
		code, output := add("shop")
		require.Equal(t, cli.ExitFailure, code)
		require.Contains(t, output, why)
		require.Equal(t, text, testutil.ReadFile(t, path))
	}
}
