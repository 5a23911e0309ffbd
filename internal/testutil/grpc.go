package testutil

import (
	"context"
	"errors"
	"net"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/test/bufconn"
)

// Listen returns a TCP listener on a free port of 127.0.0.1. The caller or its server closes it.
func Listen(t testing.TB) net.Listener {
	t.Helper()
	lis, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	return lis
}

// Serve runs srv on lis until the test ends or calls the returned function. That function waits until the server has
// stopped, and may be called several times.
func Serve(t testing.TB, srv *grpc.Server, lis net.Listener) (stop func()) {
	done := make(chan error, 1) // 1: Serve's result
	go func() { done <- srv.Serve(lis) }()
	stop = sync.OnceFunc(func() {
		srv.Stop()
		// A test that never calls the server may stop it before it serves.
		if err := <-done; err != nil && !errors.Is(err, grpc.ErrServerStopped) {
			t.Errorf("serve on %s: %v", lis.Addr(), err)
		}
	})
	t.Cleanup(stop)
	return stop
}

// Dial returns a connection that ends with the test and uses no HTTP proxy. It is plaintext if
// creds is nil.
func Dial(t testing.TB, target string, creds credentials.TransportCredentials, more ...grpc.DialOption) *grpc.ClientConn {
	t.Helper()
	if creds == nil {
		creds = insecure.NewCredentials()
	}
	conn, err := grpc.NewClient(target, append([]grpc.DialOption{grpc.WithTransportCredentials(creds), grpc.WithNoProxy()}, more...)...)
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// ServeInMemory runs srv without a socket until the test ends, and returns a connection to it.
func ServeInMemory(t testing.TB, srv *grpc.Server, more ...grpc.DialOption) *grpc.ClientConn {
	t.Helper()
	lis := bufconn.Listen(1 << 20)
	Serve(t, srv, lis)
	return Dial(t, "passthrough:///memory", nil, append(more,
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return lis.DialContext(ctx) }))...)
}
