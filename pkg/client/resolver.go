package client

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"time"

	"google.golang.org/grpc/resolver"

	"github.com/logd-io/logd/internal/base/net/lookup"
	"github.com/logd-io/logd/internal/base/wait"
)

// How long a client waits before it looks a name up again. The pause grows from minLookupPause to maxLookupPause
// while lookups fail. After a success, it is at least minLookupPause.
const (
	minLookupPause = time.Second
	maxLookupPause = 10 * time.Second
	// lookupTimeout limits one lookup. It is less than a command's -timeout, so that the command can report
	// the cause.
	lookupTimeout = 10 * time.Second
)

// resolverBuilder builds the resolvers of a client's connections. They replace gRPC's own, with which a silent
// nameserver costs a call five seconds for each search domain.
type resolverBuilder struct{ lookup lookup.Resolver }

// Scheme implements resolver.Builder.
func (n *resolverBuilder) Scheme() string { return "dns" }

// Build implements resolver.Builder.
func (n *resolverBuilder) Build(target resolver.Target, conn resolver.ClientConn, _ resolver.BuildOptions) (resolver.Resolver, error) {
	host, port, err := net.SplitHostPort(target.Endpoint())
	if err != nil {
		return nil, err
	}
	if host == "" {
		host = "localhost"
	}
	ctx, cancel := context.WithCancel(context.Background())
	w := &hostResolver{builder: n, host: host, port: port, conn: conn, resolveNow: make(chan struct{}, 1), cancel: cancel}
	if addr, err := netip.ParseAddr(host); err == nil {
		return w, w.setAddresses([]netip.Addr{addr})
	}
	w.running.Go(func() { w.run(ctx) })
	return w, nil
}

// hostResolver looks up the host of one connection and passes the addresses to it.
type hostResolver struct {
	builder    *resolverBuilder
	host, port string
	conn       resolver.ClientConn
	resolveNow chan struct{} // one token: gRPC asks for a new lookup, since the addresses do not respond
	cancel     context.CancelFunc
	running    sync.WaitGroup
}

func (w *hostResolver) run(ctx context.Context) {
	backoff := wait.Backoff{Min: minLookupPause, Max: maxLookupPause}
	for {
		lookupCtx, cancel := context.WithTimeout(ctx, lookupTimeout)
		addrs, err := w.builder.lookup.LookupNetIP(lookupCtx, "ip", w.host)
		cancel()
		if ctx.Err() != nil {
			return
		}
		if err == nil {
			err = w.setAddresses(addrs)
		} else {
			w.conn.ReportError(err)
		}
		if err == nil {
			backoff.Reset()
			select {
			case <-w.resolveNow:
			case <-ctx.Done():
				return
			}
		}
		if wait.Sleep(ctx, backoff.Next()) != nil {
			return
		}
	}
}

// setAddresses gives the connection its addresses. gRPC tries them concurrently.
func (w *hostResolver) setAddresses(addrs []netip.Addr) error {
	var s resolver.State
	for _, a := range addrs {
		s.Addresses = append(s.Addresses, resolver.Address{Addr: net.JoinHostPort(a.Unmap().String(), w.port)})
	}
	if err := w.conn.UpdateState(s); err != nil {
		return fmt.Errorf("%s: %w", w.host, err)
	}
	return nil
}

// ResolveNow implements resolver.Resolver.
func (w *hostResolver) ResolveNow(resolver.ResolveNowOptions) {
	wait.Wake(w.resolveNow)
}

// Close implements resolver.Resolver.
func (w *hostResolver) Close() {
	w.cancel()
	w.running.Wait()
}
