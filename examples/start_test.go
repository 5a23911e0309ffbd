package examples_test

import (
	"context"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/cluster/membership"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/dnstest"
	"github.com/logd-io/logd/internal/testutil/tlstest"
	"github.com/logd-io/logd/pkg/agent"
	"github.com/logd-io/logd/pkg/proxy"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// process is a node or a proxy that runs with an example configuration.
type process interface {
	Run(ctx context.Context) error
	Close() error
	AdminAddr() string
}

// TestEveryExampleStarts starts a process with each example. It replaces only the files and addresses with the test's
// own. That includes the peers, ZooKeeper and the name server, so all traffic stays on loopback.
func TestEveryExampleStarts(t *testing.T) {
	for _, file := range configurations(t) {
		if !strings.HasPrefix(file, "hcl/") || filepath.Base(file) == "broken.hcl" {
			continue
		}
		t.Run(file, func(t *testing.T) {
			dir := t.TempDir()
			keyFile := filepath.Join(dir, "gossip.key")
			require.NoError(t, os.WriteFile(keyFile, []byte(membership.GenerateKey()+"\n"), 0o600))
			start := startNode
			if strings.Contains(file, "proxy") {
				start = startProxy
			}
			p := start(t, file, dir, keyFile)
			ctx, cancel := context.WithCancel(t.Context())
			ended := make(chan error, 1) // 1: Run's result
			go func() { ended <- p.Run(ctx) }()

			want := "/healthz"
			if file == "hcl/node.hcl" {
				want = "/readyz" // it is a cluster of its own
			}
			require.Eventually(t, func() bool { return isServing(t, p.AdminAddr(), want) }, time.Minute, 20*time.Millisecond)
			cancel()
			require.NoError(t, <-ended)
			require.NoError(t, p.Close())
		})
	}
}

func isServing(t *testing.T, addr, path string) bool {
	page, err := testutil.Fetch(t.Context(), testutil.OneShot(), "http://"+addr+path)
	return err == nil && page.Code == http.StatusOK
}

// certificate makes a certificate for the examples' cluster, and returns environment variables that name its files.
func certificate(t *testing.T, role tlsconf.Role, name string, prefixes ...string) (environ []string) {
	t.Helper()
	files := tlstest.NewCA(t, "example").Files(t, role, name)
	for _, prefix := range prefixes {
		environ = append(environ, prefix+"CA_FILE="+files.CA, prefix+"CERT_FILE="+files.Cert, prefix+"KEY_FILE="+files.Key)
	}
	return environ
}

// replacePeers replaces each address with that of a local server, which fails every handshake of a node or a proxy.
func replacePeers(t *testing.T, addrs []string) {
	t.Helper()
	for i := range addrs {
		lis := testutil.Listen(t)
		testutil.Serve(t, grpc.NewServer(), lis)
		addrs[i] = lis.Addr().String()
	}
}

func startNode(t *testing.T, file, dir, keyFile string) process {
	t.Helper()
	shipped, err := config.LoadNode(config.From{Paths: []string{file}})
	require.NoError(t, err)
	conf, err := config.LoadNode(config.From{Paths: []string{file}, Environ: append(
		certificate(t, tlsconf.RoleStorage, shipped.Name, "LOGD_TLS_"),
		"LOGD_DATA_DIR="+filepath.Join(dir, "data"), "LOGD_GOSSIP_KEY_FILE="+keyFile,
		"LOGD_BIND_ADDR=127.0.0.1", "LOGD_ADVERTISE_ADDR=127.0.0.1",
		"LOGD_PORTS_RPC=0", "LOGD_PORTS_GOSSIP=0", "LOGD_PORTS_ADMIN=0")})
	require.NoError(t, err)
	replacePeers(t, conf.RetryJoin)
	for _, r := range conf.Register {
		replacePeers(t, r.Servers)
	}
	a, err := agent.Open(conf, agent.Deps{Nameserver: dnstest.New(t).Dial})
	require.NoError(t, err)
	return a
}

func startProxy(t *testing.T, file, dir, keyFile string) process {
	t.Helper()
	shipped, err := config.LoadProxy(config.From{Paths: []string{file}})
	require.NoError(t, err)
	tls := []string{"LOGPROXY_UPSTREAM_TLS_"}
	if !shipped.Listener.TLS.IsZero() {
		tls = append(tls, "LOGPROXY_LISTENER_TLS_")
	}
	environ := append(certificate(t, tlsconf.RoleProxy, shipped.Name, tls...), "LOGPROXY_ADMIN_ADDRESS=127.0.0.1:0")
	listener := "127.0.0.1:0"
	if network, _ := shipped.Listener.Network(); network == "unix" {
		listener = "unix://" + filepath.Join(testutil.SocketDir(t), "proxy.sock")
	}
	environ = append(environ, "LOGPROXY_LISTENER_ADDRESS="+listener)
	if shipped.HasGossip() {
		environ = append(environ, "LOGPROXY_GOSSIP_ADDRESS=127.0.0.1:0", "LOGPROXY_GOSSIP_KEY_FILE="+keyFile)
	}
	conf, err := config.LoadProxy(config.From{Paths: []string{file}, Environ: environ})
	require.NoError(t, err)
	replacePeers(t, conf.Gossip.RetryJoin)
	for _, d := range conf.Discovery {
		replacePeers(t, d.Nodes)
		replacePeers(t, d.Servers)
	}
	for _, r := range conf.Register {
		replacePeers(t, r.Servers)
	}
	p, err := proxy.Open(conf, proxy.Deps{Nameserver: dnstest.New(t).Dial})
	require.NoError(t, err)
	return p
}
