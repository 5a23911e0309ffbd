package server_test

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"

	"github.com/logd-io/logd/internal/base/rpc/buffers"
	"github.com/logd-io/logd/internal/node/server"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/tlstest"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/tlsconf"
)

func TestMain(m *testing.M) {
	buffers.Pool.OnPut = func(b []byte) { clear(b) }
	testutil.VerifyMain(m)
}

const (
	selfID  = "n1.00000001"
	otherID = "n2.00000002"
	cluster = "5f0c6a3e-3b7e-4d46-9f0c-2a4f5b1f7a10"
)

// rig is a server on loopback.
type rig struct {
	*node
	t    testing.TB
	ca   *tlstest.CA
	srv  *server.Server
	addr string
	raft chan raftConn // connections passed to Raft; large enough for every test
	stop func()        // closes the server; later calls do nothing
}

type raftConn struct {
	net.Conn
	name string
}

func start(t testing.TB, tweak ...func(*server.Config)) *rig {
	t.Helper()
	r := &rig{node: newNode(t), t: t, ca: tlstest.NewCA(t, "test"), raft: make(chan raftConn, 16)}
	cfg := server.Config{
		NodeID: selfID, Version: "test", Replica: r.node, Log: r.records, Promises: r.node,
		TLS: r.ca.Source(t, tlsconf.RoleStorage, "n1"),
		Addresses: func(id string) string {
			return map[string]string{selfID: "one:1", otherID: "two:2"}[id]
		},
		RaftConn: func(c net.Conn, name string) { r.raft <- raftConn{c, name} },
	}
	for _, f := range tweak {
		f(&cfg)
	}
	srv, err := server.New(cfg)
	require.NoError(t, err)
	lis := testutil.Listen(t)
	r.srv, r.addr = srv, lis.Addr().String()
	served := make(chan error, 1)
	go func() { served <- srv.Serve(lis) }()
	r.stop = sync.OnceFunc(func() {
		require.NoError(t, srv.Close())
		require.NoError(t, <-served)
	})
	t.Cleanup(r.stop)
	return r
}

// dial connects with a certificate of that role and name.
func (r *rig) dial(role tlsconf.Role, name string, opts ...grpc.DialOption) *grpc.ClientConn {
	r.t.Helper()
	src := r.ca.Source(r.t, role, name)
	return r.dialTLS(src.Client(tlsconf.ALPNgRPC, tlsconf.RoleStorage, "n1"), opts...)
}

func (r *rig) dialTLS(conf *tls.Config, opts ...grpc.DialOption) *grpc.ClientConn {
	r.t.Helper()
	return testutil.Dial(r.t, "passthrough:///"+r.addr, credentials.NewTLS(conf), opts...)
}

func (r *rig) client() logv1.LogClient {
	return logv1.NewLogClient(r.dial(tlsconf.RoleClient, "app"))
}

func (r *rig) proxy() nodev1.NodeClient { return r.proxyFor("p1", "alice") }

// proxyFor returns a proxy that makes every call for principal.
func (r *rig) proxyFor(name, principal string) nodev1.NodeClient {
	with := func(ctx context.Context) context.Context {
		return metadata.AppendToOutgoingContext(ctx, "logd-original-principal", principal, "logd-locations", "true")
	}
	return nodev1.NewNodeClient(r.dial(tlsconf.RoleProxy, name,
		grpc.WithUnaryInterceptor(func(ctx context.Context, m string, req, resp any, cc *grpc.ClientConn, next grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			return next(with(ctx), m, req, resp, cc, opts...)
		}),
		grpc.WithStreamInterceptor(func(ctx context.Context, d *grpc.StreamDesc, cc *grpc.ClientConn, m string, next grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
			return next(with(ctx), d, cc, m, opts...)
		})))
}

// testTimeout is a timeout that only serves to detect a hang. A test with one context must finish all its steps in that
// time.
const testTimeout = 2 * time.Minute

func ctxOf(t testing.TB) context.Context {
	return testutil.Context(t, testTimeout)
}

// drainConn reads a connection to its end.
func drainConn(c net.Conn) ([]byte, error) {
	_ = c.SetReadDeadline(time.Now().Add(20 * time.Second))
	return io.ReadAll(c)
}
