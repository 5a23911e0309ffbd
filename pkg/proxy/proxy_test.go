package proxy_test

import (
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus/testutil/promlint"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	reflv1 "google.golang.org/grpc/reflection/grpc_reflection_v1"
	reflv1alpha "google.golang.org/grpc/reflection/grpc_reflection_v1alpha"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/cluster/membership"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/tlstest"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/balance"
	"github.com/logd-io/logd/pkg/proxy"
	"github.com/logd-io/logd/pkg/tlsconf"
)

func TestMain(m *testing.M) { testutil.VerifyMain(m) }

func TestPlaintextIsRefusedWhereOthersCanReachIt(t *testing.T) {
	ca := tlstest.NewCA(t, cluster)
	n := startNode(t, ca)
	for _, addr := range []string{"0.0.0.0:0", ":0", "[::]:0"} {
		t.Run(addr, func(t *testing.T) {
			c := conf(t, ca, n)
			c.Listener.Address = addr
			_, err := proxy.Open(c, proxy.Deps{})
			var refused *proxy.PlaintextError
			require.ErrorAs(t, err, &refused)
			require.ErrorContains(t, err, "listener.address")
		})
	}
	for _, addr := range []string{"127.0.0.1:0", "127.0.0.9:0", "localhost:0", filepath.Join(testutil.SocketDir(t), "a.sock"), "unix://" + filepath.Join(testutil.SocketDir(t), "b.sock")} {
		t.Run(addr, func(t *testing.T) {
			if addr == "127.0.0.9:0" {
				testutil.NeedLoopback(t, "127.0.0.9")
			}
			c := conf(t, ca, n)
			c.Listener.Address = addr
			p, err := proxy.Open(c, proxy.Deps{})
			require.NoError(t, err)
			require.NoError(t, p.Close())
			require.NoError(t, p.Close())
		})
	}
}

func TestUnixSocket(t *testing.T) {
	ca := tlstest.NewCA(t, cluster)
	n := startNode(t, ca)
	path := filepath.Join(testutil.SocketDir(t), "logproxy.sock")
	// Leave a socket file behind, as a killed process does.
	lis, err := net.ListenUnix("unix", &net.UnixAddr{Name: path, Net: "unix"})
	require.NoError(t, err)
	lis.SetUnlinkOnClose(false)
	require.NoError(t, lis.Close())

	c := conf(t, ca, n)
	c.Listener.Address = "unix://" + path
	r := run(t, c)
	r.awaitReady(t)
	require.Equal(t, "unix://"+path, r.Addr())
	servers, err := logv1.NewLogClient(testutil.Dial(t, r.Addr(), nil)).GetServers(testutil.Context(t, bound), &logv1.GetServersRequest{})
	require.NoError(t, err)
	require.Len(t, servers.Servers, 1)
	require.True(t, servers.Servers[0].IsLeader)
	require.Equal(t, r.ID(), servers.Servers[0].Id)
	require.Equal(t, r.Addr(), servers.Servers[0].RpcAddr)

	_, err = proxy.Open(c, proxy.Deps{})
	require.ErrorContains(t, err, "another process is listening on this socket")
	file := filepath.Join(t.TempDir(), "file")
	require.NoError(t, os.WriteFile(file, []byte("not ours"), 0o600))
	c.Listener.Address = file
	_, err = proxy.Open(c, proxy.Deps{})
	require.ErrorContains(t, err, file)
	require.FileExists(t, file)
}

func TestOpenRefusesUnsuitableCertificates(t *testing.T) {
	ca := tlstest.NewCA(t, cluster)
	n := startNode(t, ca)
	for _, c := range []struct {
		name         string
		misconfigure func(*config.Proxy)
		wantErr      string
	}{
		{"a client's certificate", func(c *config.Proxy) { c.Upstream.TLS = tlsBlock(ca.Files(t, tlsconf.RoleClient, "app")) }, "role client"},
		{"a node's certificate", func(c *config.Proxy) { c.Upstream.TLS = tlsBlock(ca.Files(t, tlsconf.RoleStorage, "n2")) }, "role storage"},
		{"another name", func(c *config.Proxy) { c.Name = "other" }, `name: "other"`},
		{"another cluster", func(c *config.Proxy) { c.Cluster = "other" }, `cluster: "other"`},
		{"no file", func(c *config.Proxy) { c.Upstream.TLS.KeyFile = "/nowhere/key.pem" }, "/nowhere/key.pem"},
		{"no file for clients", func(c *config.Proxy) {
			c.Listener.TLS = tlsBlock(ca.Files(t, tlsconf.RoleProxy, "px"))
			c.Listener.TLS.CAFile = "/nowhere/ca.pem"
		}, "listener.tls"},
	} {
		t.Run(c.name, func(t *testing.T) {
			cfg := conf(t, ca, n)
			c.misconfigure(&cfg)
			_, err := proxy.Open(cfg, proxy.Deps{})
			require.ErrorContains(t, err, c.wantErr)
		})
	}
}

func TestPortsInUse(t *testing.T) {
	ca := tlstest.NewCA(t, cluster)
	n := startNode(t, ca)
	for _, c := range []struct {
		wantErr string
		set     func(*config.Proxy)
	}{
		{"listener.address", func(c *config.Proxy) { c.Listener.Address = n.addr }},
		{"admin.address", func(c *config.Proxy) { c.Admin.Address = n.addr }},
	} {
		cfg := conf(t, ca, n)
		c.set(&cfg)
		_, err := proxy.Open(cfg, proxy.Deps{})
		require.ErrorContains(t, err, c.wantErr)
		require.ErrorContains(t, err, n.addr)
	}
}

func TestAProxyStartsOnAFullDisk(t *testing.T) {
	if _, err := os.Stat("/dev/full"); err != nil {
		t.Skip(err)
	}
	ca := tlstest.NewCA(t, cluster)
	c := conf(t, ca, startNode(t, ca))
	c.DataDir = t.TempDir()
	require.NoError(t, os.Symlink("/dev/full", filepath.Join(c.DataDir, "addrs.json.tmp")))
	run(t, c).awaitReady(t)
}

func TestReadyHealthAndStatus(t *testing.T) {
	ca := tlstest.NewCA(t, cluster)
	n := startNode(t, ca)
	c := conf(t, ca, n)
	c.DataDir = filepath.Join(t.TempDir(), "data")
	c.Listener.Address = testutil.UnusedAddr(t)

	p, err := proxy.Open(c, proxy.Deps{})
	require.NoError(t, err)
	require.False(t, p.Status().Ready)
	require.Equal(t, []string{"no node has been found"}, p.Status().Reasons)
	services := []string{"", "log.v1.Log", "log.v1.Topics", "log.v1.Jobs", "log.v1.Keys", "log.v1.Groups", "leader"}
	for _, service := range services {
		h, err := p.Health().Check(t.Context(), &healthv1.HealthCheckRequest{Service: service})
		require.NoError(t, err, service)
		require.Equal(t, healthv1.HealthCheckResponse_NOT_SERVING, h.Status, service)
	}
	require.NoError(t, p.Close())
	previousAddr := p.Addr()

	c.Listener.Address = "127.0.0.1:0"
	r := run(t, c)
	require.Equal(t, previousAddr, r.Addr(), "port 0 reuses the previous port")
	r.awaitReady(t)
	var addrs proxy.Addrs
	body, err := os.ReadFile(filepath.Join(c.DataDir, "addrs.json"))
	require.NoError(t, err)
	require.NoError(t, json.Unmarshal(body, &addrs))
	require.Equal(t, proxy.Addrs{Listener: r.Addr(), Admin: r.AdminAddr()}, addrs)

	cc := testutil.Dial(t, r.Addr(), nil)
	for _, service := range services {
		testutil.Eventually(t, bound, func() error {
			h, err := healthv1.NewHealthClient(cc).Check(testutil.Context(t, bound), &healthv1.HealthCheckRequest{Service: service})
			if err == nil && h.Status != healthv1.HealthCheckResponse_SERVING {
				return status.Error(codes.Unavailable, h.Status.String())
			}
			return err
		})
	}

	var text string
	var st proxy.Status
	testutil.Eventually(t, bound, func() error { // the node reports its position asynchronously
		var code int
		code, text = get(t, r.AdminAddr(), "/api/status")
		require.Equal(t, http.StatusOK, code)
		st = proxy.Status{}
		require.NoError(t, json.Unmarshal([]byte(text), &st))
		if len(st.Nodes) != 1 || st.Nodes[0].Next == nil {
			return errors.New(text)
		}
		return nil
	})
	require.Equal(t, r.ID(), st.ID)
	require.True(t, st.Ready)
	require.Equal(t, uuid, st.ClusterID)
	require.Equal(t, n.id, st.LeaderID)
	require.True(t, st.Nodes[0].Leader)
	require.Equal(t, n.addr, st.Nodes[0].Address)
	require.Equal(t, uint64(0), *st.Nodes[0].Lag)
	require.Contains(t, text, `"p50_seconds": null`, "the node has served no call")

	_, text = get(t, r.AdminAddr(), "/metrics")
	require.Contains(t, text, `logproxy_upstream_is_leader{upstream="n1.0000000a"} 1`)
	require.Contains(t, text, `logproxy_requests_total{code="OK",method="Check",upstream="none"}`)
	problems, err := promlint.New(strings.NewReader(text)).Lint()
	require.NoError(t, err)
	require.Empty(t, problems)
}

// An unknown value is null or missing, never a zero that could be real.
func TestStatusOfANodeThatIsDown(t *testing.T) {
	ca := tlstest.NewCA(t, cluster)
	n := startNode(t, ca)
	n.absentPeers = []*nodev1.Peer{{Id: "n2.0000000b", RpcAddr: "127.0.0.1:1", Voter: true}}
	n.setLeader("")
	r := run(t, conf(t, ca, n))
	var st map[string]any
	var nodes []any
	testutil.Eventually(t, bound, func() error {
		_, text := get(t, r.AdminAddr(), "/api/status")
		st = nil
		require.NoError(t, json.Unmarshal([]byte(text), &st))
		nodes = st["nodes"].([]any)
		if len(nodes) != 2 || nodes[0].(map[string]any)["next_offset"] == nil {
			return errors.New(text)
		}
		return nil
	})
	require.NotContains(t, st, "leader_id")
	up, down := nodes[0].(map[string]any), nodes[1].(map[string]any)
	require.Equal(t, 1., up["next_offset"])
	require.Equal(t, 0., up["lag_records"])
	for _, key := range []string{"next_offset", "lag_records", "p50_seconds", "p99_seconds"} {
		require.Contains(t, down, key)
		require.Nil(t, down[key], key)
	}
}

// The configuration accepts exactly the policies that exist.
func TestEveryPolicyCanBeConfigured(t *testing.T) {
	require.Equal(t, balance.Names(), config.Policies())
	ca := tlstest.NewCA(t, cluster)
	n := startNode(t, ca)
	for _, name := range config.Policies() {
		c := conf(t, ca, n)
		c.Consume.Balance = name
		p, err := proxy.Open(c, proxy.Deps{})
		require.NoError(t, err)
		require.NoError(t, p.Close())
	}
	c := conf(t, ca, n)
	c.Consume.Balance = "random"
	_, err := proxy.Open(c, proxy.Deps{})
	require.ErrorContains(t, err, "consume.balance")
}

func TestReflection(t *testing.T) {
	ca := tlstest.NewCA(t, cluster)
	r := run(t, conf(t, ca, startNode(t, ca)))
	cc := testutil.Dial(t, r.Addr(), nil)
	ctx := testutil.Context(t, bound)

	v1, err := reflv1.NewServerReflectionClient(cc).ServerReflectionInfo(ctx)
	require.NoError(t, err)
	require.NoError(t, v1.Send(&reflv1.ServerReflectionRequest{
		MessageRequest: &reflv1.ServerReflectionRequest_FileContainingSymbol{FileContainingSymbol: "log.v1.Log.Produce"},
	}))
	a, err := v1.Recv()
	require.NoError(t, err)
	require.NotEmpty(t, a.GetFileDescriptorResponse().GetFileDescriptorProto())

	alpha, err := reflv1alpha.NewServerReflectionClient(cc).ServerReflectionInfo(ctx)
	require.NoError(t, err)
	require.NoError(t, alpha.Send(&reflv1alpha.ServerReflectionRequest{
		MessageRequest: &reflv1alpha.ServerReflectionRequest_ListServices{},
	}))
	b, err := alpha.Recv()
	require.NoError(t, err)
	var names []string
	for _, s := range b.GetListServicesResponse().GetService() {
		names = append(names, s.GetName())
	}
	require.Contains(t, names, "log.v1.Log")
	require.Contains(t, names, "log.v1.Topics")
	require.NotContains(t, names, "node.v1.Node")
}

func TestListenerWithTLS(t *testing.T) {
	ca := tlstest.NewCA(t, cluster)
	n := startNode(t, ca)
	c := conf(t, ca, n)
	f := ca.Files(t, tlsconf.RoleProxy, "px")
	c.Listener.Address = "0.0.0.0:0" // allowed because the listener has TLS
	c.Listener.TLS = tlsBlock(f)
	r := run(t, c)
	r.awaitReady(t)
	host, port, err := net.SplitHostPort(r.Addr())
	require.NoError(t, err)
	require.NotEqual(t, "0.0.0.0", host, "an address that a client can use")
	addr := net.JoinHostPort("127.0.0.1", port)
	as := func(role tlsconf.Role, name string, of *tlstest.CA) credentials.TransportCredentials {
		return credentials.NewTLS(of.Source(t, role, name).Client(tlsconf.ALPNgRPC, tlsconf.RoleProxy, "px"))
	}
	echo := func(creds credentials.TransportCredentials) error {
		var out wrapperspb.StringValue
		return testutil.Dial(t, addr, creds).Invoke(testutil.Context(t, bound), "/test.Other/Echo", text("hello"), &out)
	}

	// A proxy that listens on all addresses gives each client the address that the client connected to.
	for _, host := range []string{"127.0.0.1", "127.0.0.7"} {
		t.Run(host, func(t *testing.T) {
			testutil.NeedLoopback(t, host)
			dialed := net.JoinHostPort(host, port)
			servers, err := logv1.NewLogClient(testutil.Dial(t, dialed, as(tlsconf.RoleClient, "app", ca))).GetServers(testutil.Context(t, bound), &logv1.GetServersRequest{})
			require.NoError(t, err)
			require.Len(t, servers.Servers, 1)
			require.Equal(t, dialed, servers.Servers[0].RpcAddr)
		})
	}

	for role, name := range map[tlsconf.Role]string{tlsconf.RoleClient: "app", tlsconf.RoleAdmin: "root"} {
		require.NoError(t, echo(as(role, name, ca)))
		require.Equal(t, []string{name}, n.nextCall(t).md["logd-original-principal"])
	}
	for what, creds := range map[string]credentials.TransportCredentials{
		"a node":                         as(tlsconf.RoleStorage, "n1", ca),
		"another proxy":                  as(tlsconf.RoleProxy, "p2", ca),
		"a client of another CA":         credentials.NewTLS(foreignClientTLS(t)),
		"anonymous: plaintext":           nil,
		"anonymous: TLS, no certificate": credentials.NewTLS(&tls.Config{InsecureSkipVerify: true, MinVersion: tls.VersionTLS13}),
	} {
		require.Equal(t, codes.Unavailable, status.Code(echo(creds)), what)
	}
	testutil.Eventually(t, bound, func() error { // a client gets its TLS alert before the proxy counts the failure
		if n := r.gauge(t, "logproxy_handshakes_failed_total"); n < 4 {
			return fmt.Errorf("%v handshakes have failed", n)
		}
		return nil
	})
	require.Empty(t, n.calls)
}

// foreignClientTLS returns a client's configuration with a certificate from a CA that the proxy does not know. It does
// not verify the proxy's certificate.
func foreignClientTLS(t *testing.T) *tls.Config {
	f := tlstest.NewCA(t, cluster).Files(t, tlsconf.RoleClient, "app")
	return &tls.Config{
		InsecureSkipVerify: true, MinVersion: tls.VersionTLS13,
		Certificates: []tls.Certificate{tlstest.KeyPair(t, f)},
	}
}

func TestAProxyFindsNodesByGossipAndLeavesOnStop(t *testing.T) {
	t.Parallel()
	ca := tlstest.NewCA(t, cluster)
	n := startNode(t, ca)
	g, err := membership.Open(membership.Config{
		ID: n.id, Role: membership.RoleStorage, BindAddr: "127.0.0.1:0", Label: cluster,
		Key: make([]byte, 32), Tags: membership.Tags{RPCAddr: n.addr},
	})
	require.NoError(t, err)
	ctx := testutil.Context(t, 2*bound)
	ran := make(chan error, 1)
	go func() { ran <- g.Run(ctx) }()
	t.Cleanup(func() {
		require.NoError(t, g.Close())
		require.NoError(t, <-ran)
	})

	c := conf(t, ca, n)
	c.Discovery = nil
	c.Gossip.Key = gossipKey
	c.Gossip.RetryJoin = []string{g.Addr()}
	r := run(t, c)
	r.awaitReady(t)
	state := func(want membership.State) func() error {
		return func() error {
			for _, m := range g.Members() {
				if m.ID == r.ID() && m.Role == membership.RoleProxy && m.State == want {
					return nil
				}
			}
			return status.Errorf(codes.Unavailable, "%+v", g.Members())
		}
	}
	testutil.EventuallyOn(t, bound, g.Changes, state(membership.Alive))
	r.stop()
	require.NoError(t, <-r.done)
	testutil.EventuallyOn(t, bound, g.Changes, state(membership.Left))
}
