package dial

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"google.golang.org/grpc"

	"github.com/logd-io/logd/internal/base/observe/errline"
)

// attemptDelay is how long an address has to respond before the next one is tried at the same time, as
// RFC 8305 recommends.
const attemptDelay = 250 * time.Millisecond

// DialContext connects to address, a host:port. It tries the addresses of the host in turn, and
// does not wait long for a silent one before it also tries the next. It fails when no known
// address accepts the connection, even if the lookup has not ended: the next dial can use its
// result.
func (n *Names) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	name, port, err := net.SplitHostPort(address)
	if err != nil || isAddress(name) || network != "tcp" {
		return n.cfg.Connect(ctx, network, address)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil) // ends the other attempts
	defer context.AfterFunc(n.ctx, func() { cancel(ErrClosed) })()
	r := &race{names: n, port: port, results: make(chan result)}
	conn, err := r.run(ctx, name)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", address, err)
	}
	return conn, nil
}

// DialOption makes a gRPC client connect through n. Its target has to begin with
// "passthrough:///", so that gRPC does not look the name up itself.
func (n *Names) DialOption() grpc.DialOption {
	return grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) { return n.DialContext(ctx, "tcp", address) })
}

// race is one dial: attempts to connect to the addresses of a host. The first that succeeds wins.
type race struct {
	names   *Names
	port    string
	results chan result // unbuffered: if a connection is not received, its attempt closes it

	queue   []netip.Addr // addresses still to try
	tried   []netip.Addr
	running int
	errs    errline.Errors
}

type result struct {
	conn net.Conn
	err  error
}

func (r *race) run(ctx context.Context, name string) (net.Conn, error) {
	l, known := r.names.ensureLookup(name)
	r.queue = interleaveFamilies(known)
	next := time.NewTimer(time.Until(l.began.Add(lookupGrace)))
	defer next.Stop()
	if len(known) == 0 {
		next.Stop()
	}
	lookupDone := l.done
	for {
		start := true
		select {
		case <-lookupDone:
			lookupDone = nil
			if l.err != nil {
				r.errs = append(r.errs, l.err)
				start = r.running == 0
				break
			}
			r.queue = interleaveFamilies(slices.DeleteFunc(slices.Clone(l.candidates), r.hasTried))
			start = !slices.ContainsFunc(l.addrs, r.hasTried) // the remembered address is wrong
		case <-next.C:
		case got := <-r.results:
			if got.err == nil {
				return got.conn, nil
			}
			r.running--
			r.errs = append(r.errs, got.err)
		case <-ctx.Done():
			if len(r.tried) == 0 {
				return nil, noResponseError(ctx, name)
			}
			return nil, append(r.errs, context.Cause(ctx))
		}
		if start && len(r.queue) > 0 {
			if len(r.tried) == 0 && (lookupDone != nil || l.err != nil) {
				r.names.metrics.remembered.Inc()
			}
			r.try(ctx)
		}
		if r.running == 0 {
			return nil, r.errs
		}
		if len(r.queue) > 0 {
			next.Reset(attemptDelay)
		}
	}
}

func (r *race) hasTried(a netip.Addr) bool { return slices.Contains(r.tried, a) }

// try starts an attempt to connect to the next address.
func (r *race) try(ctx context.Context) {
	addr := r.queue[0]
	r.queue = r.queue[1:]
	r.tried = append(r.tried, addr)
	started := r.names.spawn(func() {
		conn, err := r.names.cfg.Connect(ctx, "tcp", net.JoinHostPort(addr.String(), r.port))
		select {
		case r.results <- result{conn, err}:
		case <-ctx.Done():
			if err == nil {
				_ = conn.Close() // unused
			}
		}
	})
	if started {
		r.running++
	} else {
		r.errs = append(r.errs, ErrClosed)
	}
}

// interleaveFamilies orders addresses so that IPv6 and IPv4 take turns, beginning with the kind of the
// first. Often, one of the two kinds does not work at all.
func interleaveFamilies(addrs []netip.Addr) []netip.Addr {
	var first, second, mixed []netip.Addr
	for _, a := range addrs {
		if a.Is4() == addrs[0].Is4() {
			first = append(first, a)
		} else {
			second = append(second, a)
		}
	}
	for i := range max(len(first), len(second)) {
		if i < len(first) {
			mixed = append(mixed, first[i])
		}
		if i < len(second) {
			mixed = append(mixed, second[i])
		}
	}
	return mixed
}
