package interop_test

import (
	"cmp"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/gobuild"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/test/harness"
)

const bound = 2 * time.Minute // only detects a hang

var bin string

func TestMain(m *testing.M) {
	if !suite.IsChosen("system") {
		os.Exit(m.Run()) // every test skips, so none needs the programs
	}
	os.Exit(gobuild.Suite{M: m, Build: func(dir string) error { bin = dir; return gobuild.Programs(dir) }}.Run())
}

// startProxy returns the proxy of a new cluster.
func startProxy(t *testing.T) *harness.Proxy {
	c, proxy, _, err := harness.Up(testutil.Context(t, bound), harness.Options{Bin: bin, Dir: t.TempDir(), Nodes: 1})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return proxy
}

// documented returns the manual's block whose opening fence has the given text.
func documented(t *testing.T, fence string) string {
	_, rest, ok := strings.Cut(testutil.ReadFile(t, "../../../docs/sidecar/reverse-proxies.md"), "```"+fence+"\n")
	require.True(t, ok)
	block, _, _ := strings.Cut(rest, "```")
	return block
}

// startFront runs nginx or haproxy in front of the backend, and returns its address. config has the manual's addresses.
func startFront(t *testing.T, program, config, backend string) (addr string) {
	path, err := exec.LookPath(filepath.Join(cmp.Or(os.Getenv("LOGD_TEST_PEERS"), "../../../bin/peers"), program))
	if err != nil {
		t.Skipf("SKIPPED: run test/bench/peers.sh bin/peers: %v", err)
	}
	addr, dir := testutil.UnusedAddr(t), t.TempDir()
	file := filepath.Join(dir, "config")
	front := &harness.Process{Name: program, Path: path, Args: []string{"-db", "-f", file}, Log: filepath.Join(dir, "log")}
	if program == "nginx" {
		front.Args = []string{"-p", dir, "-c", file, "-e", "stderr"}
		config = `daemon off; master_process off; pid pid; error_log stderr info; events {} http { access_log off;
			client_body_temp_path t; proxy_temp_path t; fastcgi_temp_path t; uwsgi_temp_path t; scgi_temp_path t; ` + config + "}"
	}
	testutil.ReplaceFile(t, file, strings.NewReplacer("127.0.0.1:9410", addr, "0.0.0.0:9410", addr, "127.0.0.1:8410", backend).Replace(config))
	startListener(t, front, addr)
	return addr
}

// startListener runs a process until the test ends, and waits until it listens at addr.
func startListener(t *testing.T, p *harness.Process, addr string) {
	require.NoError(t, p.Start())
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(p.Tail(10))
		}
		require.NoError(t, p.Close())
	})
	testutil.Eventually(t, bound, func() error {
		conn, err := net.Dial("tcp", addr)
		if err != nil {
			require.True(t, p.IsRunning())
			return err
		}
		return conn.Close()
	})
}
