// Package rpcservertest runs an rpcserver.Server for a test.
package rpcservertest

import (
	"context"
	"net"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/test/bufconn"

	"github.com/logd-io/logd/internal/base/rpc/rpcserver"
	"github.com/logd-io/logd/internal/base/rpc/services"
	"github.com/logd-io/logd/internal/testutil"
)

// Config returns the configuration of a plaintext server whose limits a test does not reach by accident.
func Config(table *services.Table) rpcserver.Config {
	return rpcserver.Config{
		Services: table, HandshakeTimeout: time.Minute,
		MaxStreams: 1 << 20, MaxMessageBytes: 4 << 20, MaxHeaderBytes: 1 << 20, StreamWindow: 64 << 10, ConnWindow: 1 << 20,
		PingTime: 2 * time.Hour, PingTimeout: time.Minute, Workers: 64,
	}
}

// Serve runs a server on lis until the test ends or calls stop. stop waits for the handlers, and may be called several
// times.
func Serve(t testing.TB, cfg rpcserver.Config, lis net.Listener) (_ *rpcserver.Server, stop func()) {
	s := rpcserver.New(cfg)
	done := make(chan error, 1) // 1: Serve's result
	go func() { done <- s.Serve(lis) }()
	stop = sync.OnceFunc(func() {
		s.Close()
		if err := <-done; err != nil {
			t.Errorf("serve on %s: %v", lis.Addr(), err)
		}
	})
	t.Cleanup(stop)
	return s, stop
}

// ServeInMemory runs a server without a socket until the test ends, and returns a connection to it.
func ServeInMemory(t testing.TB, cfg rpcserver.Config, more ...grpc.DialOption) *grpc.ClientConn {
	t.Helper()
	lis := bufconn.Listen(1 << 20)
	Serve(t, cfg, lis)
	return testutil.Dial(t, "passthrough:///memory", nil, append(more,
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return lis.DialContext(ctx) }))...)
}
