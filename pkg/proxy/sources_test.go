package proxy_test

import (
	"net"
	"path/filepath"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/tlstest"
	"github.com/logd-io/logd/internal/testutil/zktest"
	"github.com/logd-io/logd/pkg/proxy"
)

// A proxy is ready once a node is registered, and keeps working when ZooKeeper is gone. ZooKeeper's failures
// are counted.
func TestANodeThatIsRegisteredInZooKeeper(t *testing.T) {
	ca := tlstest.NewCA(t, "test")
	n := startNode(t, ca)
	s := zktest.New(t)
	c := conf(t, ca, n)
	c.Discovery = []config.Discovery{{Kind: "zookeeper", Servers: []string{s.Addr()}, Path: "/discovery/test/logd"}}
	reg := prometheus.NewRegistry()
	p := runWith(t, c, proxy.Deps{Version: "v0", Registry: reg})
	s.Set("/discovery/test/logd/member_0000000000", zktest.MemberJSON(t, n.addr))
	p.awaitReady(t)
	s.Cut()
	testutil.Eventually(t, bound, func() error {
		series, err := testutil.FindSeries(reg, "logproxy_discovery_failures_total")
		if err != nil || series[0].GetCounter().GetValue() > 0 {
			return err
		}
		return net.ErrClosed
	})
	p.awaitReady(t)
}

func TestCheckOpensTheFilesOfTheDiscoveryBlock(t *testing.T) {
	ca := tlstest.NewCA(t, "test")
	c := conf(t, ca, startNode(t, ca))
	c.Discovery = []config.Discovery{{
		Kind: "zookeeper", Servers: []string{"127.0.0.1:1"}, Path: "/a", User: "u", PasswordFile: filepath.Join(t.TempDir(), "missing"),
		TLS: config.TLS{CAFile: c.Upstream.TLS.KeyFile, CertFile: c.Upstream.TLS.CertFile, KeyFile: c.Upstream.TLS.KeyFile},
	}}
	err := proxy.Check(c)
	require.ErrorContains(t, err, "discovery.zookeeper.password_file")
	require.ErrorContains(t, err, "discovery.zookeeper.tls")
}
