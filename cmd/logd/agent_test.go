package main

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/clients/cli/clitest"
	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/tlstest"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// testTimeout is the timeout that ends a test if the machine hangs. No step here takes nearly as long.
const testTimeout = 2 * time.Minute

var gossipKey = base64.StdEncoding.EncodeToString(bytes.Repeat([]byte{7}, 32))

// writeNodeConfig writes the configuration of a node that is a cluster of its own.
func writeNodeConfig(t *testing.T, role tlsconf.Role) (file, dir string) {
	t.Helper()
	cert := tlstest.NewCA(t, "test").Files(t, role, "n1")
	dir = t.TempDir()
	file = filepath.Join(t.TempDir(), "n.hcl")
	require.NoError(t, os.WriteFile(file, fmt.Appendf(nil, `
data_dir         = %q
bind_addr        = "127.0.0.1"
bootstrap_expect = 1
gossip_key       = %q
ports {
  rpc    = 0
  gossip = 0
  admin  = 0
}
tls {
  ca_file   = %q
  cert_file = %q
  key_file  = %q
}`, dir, gossipKey, cert.CA, cert.Cert, cert.Key), 0o600))
	return file, dir
}

func TestAgent(t *testing.T) {
	file, dir := writeNodeConfig(t, tlsconf.RoleStorage)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var out, errs testutil.Log
	done := make(chan int, 1) // 1: the exit code
	go func() {
		done <- runMain(ctx,
			cli.Env{Stdout: &out, Stderr: &errs, Environ: []string{"LOGD_LOG_FORMAT=json"}}, []string{"agent", "-config", file})
	}()
	fact := func(name string) string {
		_, after, _ := strings.Cut(out.String(), name+": ")
		value, _, _ := strings.Cut(after, "\n")
		return value
	}
	require.Eventually(t, func() bool { return fact("Log level") != "" || len(done) > 0 }, testTimeout, 10*time.Millisecond)
	require.True(t, strings.HasPrefix(out.String(), "==> logd agent running!\n"), errs.String())
	require.True(t, strings.HasPrefix(fact("Node ID"), "n1."))

	a, err := cli.NewAdmin(fact("Admin"))
	require.NoError(t, err)
	require.Eventually(t, func() bool { return a.Ready(ctx) == nil }, testTimeout, 10*time.Millisecond)
	require.Equal(t, result{}, logdIn(t, []string{"LOGD_ADMIN_ADDR=" + fact("Admin")}, "", "wait", "-timeout", "0"))
	got := logdIn(t, []string{"LOGD_ADMIN_ADDR=" + fact("Admin")}, "", "members")
	require.Contains(t, got.stdout, fact("Node ID"), got.stderr)
	got = logd(t, "", "members", "-admin", fact("Admin"))
	require.Equal(t, 0, got.code, got.stderr)
	require.Contains(t, got.stdout, fact("Node ID"))

	wrongProgram, err := (&cli.AdminConnect{Address: fact("Admin"), Program: "logproxy", Command: "status"}).Open()
	require.NoError(t, err)
	require.EqualError(t, wrongProgram.Ready(ctx), "this is a logd node: use logd status -admin "+fact("Admin"))

	got = logd(t, "", "status", "-admin", fact("Admin"))
	require.Regexp(t, `(?s)^ID +`+fact("Node ID")+`\n.*\nReady +yes\nState +leader\n.*\nn1\.\S+ +storage +alive +127.0.0.1:\d+ +true +1.2.3 +none\n$`, got.stdout, got.stderr)

	text, err := os.ReadFile(file)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(file, append(text, "\nlimits {\n  request_rate = 1000\n}\n"...), 0o600))
	require.Equal(t, result{0, "Reloaded; changed: limits.request_rate.\n", ""}, logd(t, "", "reload", "-admin", fact("Admin")))
	require.NoError(t, os.WriteFile(file, append(text, "\nlimits {\n"...), 0o600))
	got = logd(t, "", "reload", "-admin", fact("Admin"))
	require.Equal(t, 1, got.code)
	require.Contains(t, got.stderr, "nothing was changed: ")
	require.NoError(t, os.WriteFile(file, text, 0o600))

	archive := filepath.Join(t.TempDir(), "debug.tar.gz")
	got = logd(t, "", "debug", "-admin", fact("Admin"), "-for", "1500ms", "-o", archive)
	require.Equal(t, 0, got.code, got.stderr)
	for _, name := range []string{"cpu.pprof", "heap.pprof", "goroutines.txt"} {
		require.Contains(t, got.stdout, "missing: "+name+": it is not served without admin { pprof = true }")
	}
	require.Equal(t, 3, strings.Count(got.stdout, "missing: "), got.stdout)
	files := clitest.Archive(t, archive)
	require.Equal(t, "ready\n", files["readyz.txt"])
	require.Contains(t, files["events.jsonl"], `"kind":"status","data":{"id":"`+fact("Node ID"))
	require.Contains(t, files["metrics-0s.prom"], "logd_build_info")
	require.Contains(t, files, "log.txt")
	for name, text := range files {
		require.NotContains(t, text, gossipKey, name)
		require.NotContains(t, text, "PRIVATE KEY", name)
	}

	got = logd(t, "", "agent", "-config", file)
	require.Equal(t, 1, got.code, "the data directory is in use")
	require.Contains(t, got.stderr, dir)

	// Watch the node's log until the end of a drain, at a level that its own output does not show.
	var monitorOut testutil.Log
	monitorDone := make(chan int, 1) // 1: the exit code
	go func() {
		monitorDone <- runMain(t.Context(),
			cli.Env{Stdout: &monitorOut, Stderr: &errs}, []string{"monitor", "-admin", fact("Admin"), "-log-level", "debug", "-log-format", "text"})
	}()
	rpc, _, _ := strings.Cut(fact("RPC"), " ")
	require.Eventually(t, func() bool {
		conn, err := net.Dial("tcp", rpc) // this client speaks no TLS
		if err == nil {
			_, err = conn.Write([]byte("GET / HTTP/1.0\r\n\r\n"))
			err = errors.Join(err, conn.Close())
		}
		return strings.Contains(monitorOut.String(), "[DEBUG] logd.server: connection refused") || len(monitorDone) > 0 || err != nil
	}, testTimeout, 10*time.Millisecond)
	require.NotContains(t, errs.String(), `"@level":"debug"`)
	cancel()
	require.Equal(t, 0, <-done, errs.String())
	require.Equal(t, 0, <-monitorDone, errs.String())
	require.Contains(t, monitorOut.String(), "draining: node="+fact("Node ID"))
	require.NotContains(t, monitorOut.String(), "\n\n")
	got = logd(t, "", "monitor", "-admin", fact("Admin"))
	require.Equal(t, 1, got.code, "the node has stopped")
}

func TestAgentRefusesABadConfiguration(t *testing.T) {
	got := logd(t, "", "agent", "-ports-rpc", "70000", "-bootstrap-expect", "x")
	require.Equal(t, 1, got.code)
	for _, want := range []string{"ports.rpc", "bootstrap_expect", "data_dir", "tls.ca_file"} {
		require.Contains(t, got.stderr, want)
	}
	require.True(t, strings.HasPrefix(logd(t, "", "agent").stderr, "There is no -config"))
	file, _ := writeNodeConfig(t, tlsconf.RoleClient)
	got = logd(t, "", "agent", "-config", file)
	require.Equal(t, 1, got.code)
	require.Contains(t, got.stderr, "role client")
	require.NotContains(t, got.stderr, "-config")
}

func TestAsFatalMarksOnlyFatalErrors(t *testing.T) {
	fault := &replica.FatalError{Err: errors.New("fsync failed")}
	var fatal *cli.FatalError
	require.ErrorAs(t, asFatal(fmt.Errorf("replica: %w", fault)), &fatal)
	plain := errors.New("port in use")
	require.Equal(t, plain, asFatal(plain))
}

// An older version kept the quotes around an environment variable's value, and so created the node's log in a directory
// with quotes in its name. The node must not create a second log.
func TestAgentRefusesDataUnderAQuotedDirectoryName(t *testing.T) {
	file, _ := writeNodeConfig(t, tlsconf.RoleStorage)
	t.Chdir(t.TempDir())
	quoted := `"data"`
	environ := []string{"LOGD_DATA_DIR=" + quoted}
	require.Zero(t, logdIn(t, environ, "", "validate", file).code)
	require.NoError(t, os.MkdirAll(quoted, 0o700))
	require.NoError(t, os.WriteFile(filepath.Join(quoted, "node-id"), []byte("0123abcd\n"), 0o600))
	for _, args := range [][]string{{"validate", file}, {"agent", "-config", file}} {
		got := logdIn(t, environ, "", args...)
		require.Equal(t, 1, got.code)
		require.Contains(t, got.stderr, `a node has its data in a directory with the literal name "\"data\""`)
		require.NoDirExists(t, "data")
	}
}
