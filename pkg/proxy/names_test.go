package proxy_test

import (
	"net"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/testutil/dnstest"
	"github.com/logd-io/logd/internal/testutil/tlstest"
	"github.com/logd-io/logd/internal/testutil/zktest"
	"github.com/logd-io/logd/pkg/proxy"
)

// With every kind of discovery, a proxy finds nodes by their names even if the first nameserver is silent.
func TestNodesWithNamesAndASilentNameserver(t *testing.T) {
	ca := tlstest.NewCA(t, "test")
	n := startNode(t, ca)
	_, port, err := net.SplitHostPort(n.addr)
	require.NoError(t, err)
	number, err := strconv.Atoi(port)
	require.NoError(t, err)

	zoo := zktest.New(t)
	zoo.Set("/logd/member_0000000000", zktest.MemberJSON(t, "node1.test.:"+port))
	_, zooPort, err := net.SplitHostPort(zoo.Addr())
	require.NoError(t, err)

	for _, d := range []config.Discovery{
		{Kind: "static", Nodes: []string{"node1.test.:" + port}},
		{Kind: "dns", Name: "node1.test.", Port: number},
		{Kind: "dns", Name: "_rpc._tcp.test.", SRV: true},
		{Kind: "zookeeper", Servers: []string{"zoo.test.:" + zooPort}, Path: "/logd"},
	} {
		t.Run(d.Kind+" "+d.Name, func(t *testing.T) {
			t.Parallel()
			s := dnstest.New(t)
			s.Set("node1.test.", "127.0.0.1")
			s.Set("zoo.test.", "127.0.0.1")
			s.SetSRV("_rpc._tcp.test.", dnstest.SRV{Host: "node1.test.", Port: uint16(number)})
			s.Lose(true)
			c := conf(t, ca, n)
			c.Discovery = []config.Discovery{d}
			runWith(t, c, proxy.Deps{Version: "v0", Nameserver: s.Dial}).awaitReady(t)
		})
	}
}
