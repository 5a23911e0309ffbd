package proxy_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/credentials"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/tlstest"
	"github.com/logd-io/logd/internal/testutil/zktest"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/discovery/zk"
	"github.com/logd-io/logd/pkg/proxy"
	"github.com/logd-io/logd/pkg/tlsconf"
)

func TestAProxyIsRegisteredWhileItAcceptsWrites(t *testing.T) {
	const path = "/discovery/test/logproxy"
	ca, s := tlstest.NewCA(t, cluster), zktest.New(t)
	n := startNode(t, ca)
	c, f := conf(t, ca, n), ca.Files(t, tlsconf.RoleProxy, "px")
	c.Discovery = []config.Discovery{{Kind: "zookeeper", Servers: []string{s.Addr()}, Path: "/nodes"}}
	c.Register = []config.Register{{Kind: "zookeeper", Servers: []string{s.Addr()}, Path: "/nodes", User: "u", PasswordFile: t.TempDir() + "/missing"}}
	c.Listener.AdvertiseAddress = "0.0.0.0"
	for _, problem := range []string{"a tls block", "a path of their own", "cannot be reached"} {
		require.ErrorContains(t, c.Validate(), problem)
	}
	require.ErrorContains(t, proxy.Check(c), "missing")
	c.Register[0] = config.Register{Kind: "zookeeper", Servers: []string{s.Addr()}, Path: path}
	c.Listener.TLS, c.Listener.AdvertiseAddress = tlsBlock(f), ""
	c.DrainDelay = time.Hour
	r := run(t, c)
	defer r.Close()
	require.Zero(t, r.gauge(t, "logproxy_registered"), "the proxy knows no node yet")

	s.Set("/nodes/member_0000000000", zktest.MemberJSON(t, n.addr))
	r.awaitMetric(t, "logproxy_registered", 1)
	var member zk.Member
	for _, data := range s.Children(path) {
		var err error
		member, err = zk.ParseMember([]byte(data))
		require.NoError(t, err)
	}
	address, err := member.Addr()
	require.NoError(t, err)

	ended, cancel := context.WithCancel(t.Context())
	cancel()
	require.ErrorIs(t, r.Drain(ended), context.Canceled)
	require.Eventually(t, func() bool { return len(s.Children(path)) == 0 }, bound, time.Millisecond)
	creds := credentials.NewTLS(ca.Source(t, tlsconf.RoleClient, "app").Client(tlsconf.ALPNgRPC, tlsconf.RoleProxy, "px"))
	_, err = logv1.NewLogClient(testutil.Dial(t, address, creds)).Produce(testutil.Context(t, bound), &logv1.ProduceRequest{Record: &logv1.Record{Value: []byte("x")}})
	require.NoError(t, err, "the proxy deregisters before drain_delay has passed")
}

func TestTheAddressThatAProxyRegisters(t *testing.T) {
	for advertise, want := range map[string]string{"": "gw:7", "lb": "lb:7", "lb:443": "lb:443", "fd00::1": "[fd00::1]:7"} {
		got, err := config.Listener{Address: "gw:0", AdvertiseAddress: advertise}.Advertised("10.0.0.1:7")
		require.NoError(t, err)
		require.Equal(t, want, got)
	}
}
