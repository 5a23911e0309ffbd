package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/clients/cli/clitest"
	"github.com/logd-io/logd/internal/process/telemetry"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/admintest"
	"github.com/logd-io/logd/internal/testutil/tlstest"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/proxy"
	"github.com/logd-io/logd/pkg/tlsconf"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

type result struct {
	code           int
	stdout, stderr string
}

func logproxy(t *testing.T, args ...string) result {
	t.Helper()
	return logproxyIn(t, nil, args...)
}

// logproxyIn runs logproxy with the given environment.
func logproxyIn(t *testing.T, environ []string, args ...string) result {
	t.Helper()
	code, stdout, stderr := clitest.Run(t, "logproxy", commands(telemetry.ReadBuild(clitest.Version)), environ, "", args...)
	return result{code, stdout, stderr}
}

func startAdmin(t *testing.T, o telemetry.AdminOptions) string {
	t.Helper()
	return admintest.Start(t, o).Addr().String()
}

func TestWait(t *testing.T) {
	var requests atomic.Int32
	addr := startAdmin(t, telemetry.AdminOptions{Ready: func() []string {
		if requests.Add(1) < 4 {
			return []string{"no leader known"}
		}
		return nil
	}})
	require.Equal(t, result{0, "", ""}, logproxy(t, "wait", "-admin", addr))
	require.EqualValues(t, 4, requests.Load())
}

func TestWaitReportsWhyTheProxyIsNotReady(t *testing.T) {
	addr := startAdmin(t, telemetry.AdminOptions{Ready: func() []string { return []string{"no leader known", "no upstream"} }})
	got := logproxy(t, "wait", "-admin", addr, "-timeout", "0")
	require.Equal(t, 1, got.code)
	require.Contains(t, got.stderr, "not ready: no leader known; no upstream")

	none := testutil.UnusedAddr(t)
	got = logproxy(t, "wait", "-admin", none, "-timeout", "0")
	require.Equal(t, 1, got.code)
	require.Contains(t, got.stderr, none)

	require.Equal(t, 2, logproxy(t, "wait", "-admin", "8412").code)
}

// The ports of the two admin servers are easily mixed up.
func TestCommandsRefuseTheAdminServerOfANode(t *testing.T) {
	addr := startAdmin(t, telemetry.AdminOptions{
		Program: "logd", Status: func() any { return proxy.Status{} },
		Drain: func() { t.Error("logproxy asked a node to drain") },
		Reload: func() (none telemetry.ReloadResult, _ error) {
			t.Error("logproxy asked a node to reload")
			return none, nil
		},
	})
	for command, suggested := range map[string]string{
		"status": "status", "status -watch": "status", "wait": "wait", "monitor": "monitor", "debug": "debug", "reload": "reload", "drain": "status",
	} {
		require.Equal(t, result{1, "", "logproxy: this is a logd node: use logd " + suggested + " -admin " + addr + "\n"},
			logproxy(t, append(strings.Fields(command), "-admin", addr)...))
	}
}

func TestValidate(t *testing.T) {
	dir := t.TempDir()
	good, bad := filepath.Join(dir, "good.hcl"), filepath.Join(dir, "bad.hcl")
	require.NoError(t, os.WriteFile(good, []byte(`
upstream {
  tls {
    ca_file   = "a"
    cert_file = "b"
    key_file  = "c"
  }
}
discovery "static" {
  nodes = ["n1:8400"]
}`), 0o600))
	require.NoError(t, os.WriteFile(bad, []byte(`
listener {
  address = "0.0.0.0:8410"
  port    = 1
}
produce {
  hold_timeout = 10
}
`), 0o600))
	require.Equal(t, result{0, "Configuration is valid!\n", ""}, logproxy(t, "validate", "-no-files", good))
	got := logproxy(t, "validate", "-no-files", good, bad)
	require.Equal(t, 1, got.code)
	for _, want := range []string{"it needs TLS", `"port"`, "10 is not a duration", "bad.hcl line 3", "bad.hcl line 7"} {
		require.Contains(t, got.stderr, want)
	}
}

func TestValidateOpensTheConfiguredFiles(t *testing.T) {
	ca := tlstest.NewCA(t, "prod")
	proxyCert, node := ca.Files(t, tlsconf.RoleProxy, "p1"), ca.Files(t, tlsconf.RoleStorage, "n1")
	dir := t.TempDir()
	gossip, file := filepath.Join(dir, "gossip.key"), filepath.Join(dir, "p.hcl")
	require.NoError(t, os.WriteFile(gossip, []byte("NDQ0NDQ0NDQ0NDQ0NDQ0NDQ0NDQ0NDQ0NDQ0NDQ0NDQ=\n"), 0o600))
	config := func(up, down tlsconf.Files) {
		const block = `  tls {
    ca_file   = %q
    cert_file = %q
    key_file  = %q
  }
`
		require.NoError(t, os.WriteFile(file, fmt.Appendf(nil, "upstream {\n"+block+"}\nlistener {\n"+block+`}
gossip {
  key_file   = %q
  retry_join = ["n1:8401"]
}`, up.CA, up.Cert, up.Key, down.CA, down.Cert, down.Key, gossip), 0o600))
	}
	config(proxyCert, proxyCert)
	require.Equal(t, result{0, "Configuration is valid!\n", ""}, logproxy(t, "validate", file))

	config(node, tlsconf.Files{CA: proxyCert.CA, Cert: proxyCert.Cert, Key: dir + "/none-key.pem"})
	require.NoError(t, os.WriteFile(gossip, []byte("NDQ0\n"), 0o600))
	require.Equal(t, result{0, "Configuration is valid!\n", ""}, logproxy(t, "validate", "-no-files", file))
	got := logproxy(t, "validate", file)
	require.Equal(t, 1, got.code)
	text := strings.Join(strings.Fields(got.stderr), " ") // the output is wrapped
	for _, want := range []string{
		"Invalid upstream.tls.cert_file", "p.hcl line 4", "with role storage; role proxy is needed here",
		"Invalid listener.tls.key_file", "p.hcl line 12", dir + "/none-key.pem: read key file: no such file or directory",
		"Invalid gossip.key_file", "p.hcl line 16", gossip + ":",
	} {
		require.Contains(t, text, want)
	}
}

// The packaged proxy may write to its data directory.
func TestThePackagedProxyHasAWritableDataDirectory(t *testing.T) {
	deploy := filepath.Join("..", "..", "deploy")
	conf, err := config.LoadProxy(config.From{Paths: []string{filepath.Join(deploy, "deb", "logproxy.hcl")}})
	require.NoError(t, err)
	unit, err := os.ReadFile(filepath.Join(deploy, "systemd", "logproxy.service"))
	require.NoError(t, err)
	require.Equal(t, "/var/lib/logproxy", conf.DataDir)
	require.Contains(t, string(unit), "\nStateDirectory=logproxy\n")
}

func TestValidateReadsTheEnvironment(t *testing.T) {
	environ := []string{"LOGPROXY_UPSTREAM_TLS_CA_FILE=a", "LOGPROXY_UPSTREAM_TLS_CERT_FILE=b", "LOGPROXY_UPSTREAM_TLS_KEY_FILE=c", "LOGPROXY_DISCOVERY_STATIC_NODES=n1:8400"}
	require.Equal(t, 1, logproxy(t, "validate", "-no-files", os.DevNull).code)
	require.Equal(t, result{0, "Configuration is valid!\n", ""}, logproxyIn(t, environ, "validate", "-no-files", os.DevNull))
}

func TestAMistypedVariableIsWarnedAbout(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "p.hcl")
	require.NoError(t, os.WriteFile(file, []byte(`
upstream {
  tls {
    ca_file   = "`+dir+`/none"
    cert_file = "`+dir+`/none"
    key_file  = "`+dir+`/none"
  }
}
discovery "static" {
  nodes = ["n1:8400"]
}`), 0o600))
	environ := []string{"LOGPROXY_LOG_LEVEI=debug", "LOGPROXY_SERVICE_HOST=10.0.0.1"}
	const warning = "Warning: LOGPROXY_LOG_LEVEI in the environment is not a setting. Did you mean LOGPROXY_LOG_LEVEL?\n"
	require.Equal(t, result{0, "Configuration is valid!\n", warning}, logproxyIn(t, environ, "validate", "-no-files", file))

	got := logproxyIn(t, environ, "agent", "-config", file) // without certificates the command ends there
	require.Equal(t, 1, got.code)
	require.Contains(t, got.stderr, "that is not a setting: variable=LOGPROXY_LOG_LEVEI did_you_mean=LOGPROXY_LOG_LEVEL")
	require.NotContains(t, got.stderr, "LOGPROXY_SERVICE_HOST")
}

func TestVersion(t *testing.T) {
	require.True(t, strings.HasPrefix(logproxy(t, "version").stdout, "logproxy 1.2.3"))
}

// Every command has a help text.
func TestHelp(t *testing.T) {
	for _, c := range commands(telemetry.Build{}) {
		got := logproxy(t, append(strings.Fields(c.Name), "-h")...)
		require.Equal(t, 0, got.code, c.Name)
		require.Contains(t, got.stdout, "Usage: logproxy "+c.Name)
	}
}

func TestStatus(t *testing.T) {
	at := func(n uint64) *uint64 { return &n }
	st := proxy.Status{
		ID: "p1", Version: "1.2.3", Ready: true, ClusterID: "c", Term: 7, LeaderID: "n1.00000001", Addrs: proxy.Addrs{Listener: "127.0.0.1:8410"},
		Nodes: []proxy.NodeStatus{
			{ID: "n1.00000001", Address: "10.0.0.1:8400", Connection: "READY", Leader: true, Ready: true, Watched: true, Next: new(record.Offset(9)), Lag: at(0), InFlight: 2},
			{ID: "n2.00000002", Address: "10.0.0.2:8400", Connection: "READY", Readable: true, Ready: true, Watched: true, Next: new(record.Offset(8)), Lag: at(1)},
			{ID: "n3.00000003", Connection: "TRANSIENT_FAILURE", Problem: "another cluster"},
			{ID: "n4.00000004", Address: "10.0.0.4:8400", Connection: "TRANSIENT_FAILURE", Ejected: true},
		},
	}
	addr := startAdmin(t, telemetry.AdminOptions{Status: func() any { return st }})
	got := logproxy(t, "status", "-admin", addr)
	require.Equal(t, 0, got.code, got.stderr)
	var rows [][]string
	for l := range strings.Lines(got.stdout) {
		rows = append(rows, strings.Fields(l))
	}
	require.Contains(t, rows, []string{"Leader", "n1.00000001"})
	require.Contains(t, rows, []string{"n1.00000001", "10.0.0.1:8400", "leader", "READY", "9", "0", "2", "ok"})
	require.Contains(t, rows, []string{"n2.00000002", "10.0.0.2:8400", "follower", "READY", "8", "1", "0", "ok"})
	require.Contains(t, rows, []string{"n3.00000003", "-", "unused", "TRANSIENT_FAILURE", "-", "-", "0", "another", "cluster"})
	require.Contains(t, rows, []string{"n4.00000004", "10.0.0.4:8400", "unused", "TRANSIENT_FAILURE", "-", "-", "0", "does", "not", "respond"})

	got = logproxy(t, "status", "-admin", addr, "-format", "json")
	var decoded proxy.Status
	require.NoError(t, json.Unmarshal([]byte(got.stdout), &decoded))
	require.Equal(t, st, decoded)

	plain := startAdmin(t, telemetry.AdminOptions{})
	got = logproxy(t, "status", "-admin", plain)
	require.Equal(t, 1, got.code)
	require.Contains(t, got.stderr, "404")
}

// The agent serves from its first response to its drain, and prints the addresses that it bound.
func TestAgent(t *testing.T) {
	ca := tlstest.NewCA(t, "test")
	cert := ca.Files(t, tlsconf.RoleProxy, "p1")
	dir := t.TempDir()
	file := filepath.Join(dir, "p.hcl")
	require.NoError(t, os.WriteFile(file, fmt.Appendf(nil, `
listener {
  address = "127.0.0.1:0"
}
admin {
  address = "127.0.0.1:0"
}
discovery "static" {
  nodes = [%q]
}
upstream {
  tls {
    ca_file   = %q
    cert_file = %q
    key_file  = %q
  }
}`, testutil.UnusedAddr(t), cert.CA, cert.Cert, cert.Key), 0o600))

	socket := filepath.Join(testutil.SocketDir(t), "notify")
	manager := clitest.ListenNotify(t, socket)

	ctx, cancel := context.WithCancel(t.Context())
	var out, errs testutil.Log
	done := make(chan int, 1) // 1: the exit code
	go func() {
		done <- cli.Main(ctx, "logproxy", "1.2.3", commands(telemetry.ReadBuild("1.2.3")),
			cli.Env{Stdout: &out, Stderr: &errs, Environ: []string{"LOGPROXY_LOG_FORMAT=json", "LOGPROXY_DRAIN_DELAY=20ms", "NOTIFY_SOCKET=" + socket}}, []string{"agent", "-config", file, "-data-dir", dir})
	}()
	fact := func(name string) (value string) {
		require.Eventually(t, func() bool {
			_, after, ok := strings.Cut(out.String(), name+": ")
			value, _, _ = strings.Cut(after, "\n")
			return ok || len(done) > 0
		}, time.Minute, 10*time.Millisecond)
		require.NotEmpty(t, value, errs.String())
		return value
	}
	require.Contains(t, fact("Listener"), "plaintext")
	admin := fact("Admin")
	got := logproxy(t, "wait", "-admin", admin, "-timeout", "0")
	require.Equal(t, 1, got.code, "there is no node")
	got = logproxy(t, "status", "-admin", admin)
	require.Equal(t, 0, got.code, got.stderr)
	require.Contains(t, got.stdout, "127.0.0.1:")

	require.Equal(t, result{0, "Reloaded; no setting has changed.\n", ""}, logproxy(t, "reload", "-admin", admin))
	text, err := os.ReadFile(file)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(file, append(text, "\nlimits {\n  request_rate = 1000\n}\n"...), 0o600))
	require.Equal(t, result{0, "Reloaded; changed: limits.request_rate.\n", ""}, logproxy(t, "reload", "-admin", admin))
	require.NoError(t, os.WriteFile(file, append(text, "\nget_servers = \"cluster\"\n"...), 0o600))
	got = logproxy(t, "reload", "-admin", admin)
	require.Equal(t, 1, got.code)
	require.Contains(t, got.stderr, "nothing was changed: a restart is needed for get_servers")

	res, err := http.Get("http://" + admin + "/metrics")
	require.NoError(t, err)
	body, err := io.ReadAll(res.Body)
	require.NoError(t, res.Body.Close())
	http.DefaultClient.CloseIdleConnections()
	require.NoError(t, err)
	require.Contains(t, string(body), `logproxy_build_info{goversion="`)
	require.FileExists(t, filepath.Join(dir, "addrs.json"))

	cancel()
	require.Equal(t, 0, <-done, errs.String())
	require.True(t, strings.HasPrefix(out.String(), "==> logproxy agent running!\n"))

	var message []string
	for !slices.Contains(message, "STOPPING=1") {
		message = manager.Next(time.Minute)
	}
	require.Contains(t, message, "EXTEND_TIMEOUT_USEC=45020000", "the timeout is the sum of drain_delay, drain_timeout and 15 s")
}

func TestAgentRefusesABadConfiguration(t *testing.T) {
	got := logproxy(t, "agent", "-listener-address", "0.0.0.0:8410")
	require.Equal(t, 1, got.code)
	require.Contains(t, got.stderr, "listener.address")
	require.Contains(t, got.stderr, "upstream.tls.ca_file")
	require.Contains(t, got.stderr, "gossip.key")
	require.True(t, strings.HasPrefix(got.stderr, "There is no -config"), got.stderr)
}
