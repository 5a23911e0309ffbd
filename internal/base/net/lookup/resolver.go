package lookup

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/netip"
	"sync/atomic"
	"time"
)

// How long a nameserver may take to respond before the next one is asked. The time doubles when a lookup
// fails because none has responded in time, since some nameservers are slow for names that they do not
// know yet.
const (
	minTimeout = 500 * time.Millisecond
	maxTimeout = 8 * time.Second // more than the five seconds of resolv.conf, which then apply
)

// Resolver is the standard library's resolver with a shorter timeout for each nameserver. The zero value
// asks the nameservers of resolv.conf.
type Resolver struct {
	// Nameserver connects to a nameserver; nil: the operating system does.
	Nameserver func(ctx context.Context, network, address string) (net.Conn, error)

	timeout time.Duration // the first timeout; 0: minTimeout. For tests
}

// LookupNetIP is like [net.Resolver.LookupNetIP].
func (r *Resolver) LookupNetIP(ctx context.Context, network, host string) (addrs []netip.Addr, err error) {
	err = r.retry(ctx, func(resolver *net.Resolver) (err error) {
		addrs, err = resolver.LookupNetIP(ctx, network, host)
		return err
	})
	return addrs, err
}

// LookupHost is like [net.Resolver.LookupHost].
func (r *Resolver) LookupHost(ctx context.Context, host string) (addrs []string, err error) {
	err = r.retry(ctx, func(resolver *net.Resolver) (err error) {
		addrs, err = resolver.LookupHost(ctx, host)
		return err
	})
	return addrs, err
}

// LookupSRV is like [net.Resolver.LookupSRV].
func (r *Resolver) LookupSRV(ctx context.Context, service, proto, name string) (cname string, records []*net.SRV, err error) {
	err = r.retry(ctx, func(resolver *net.Resolver) (err error) {
		cname, records, err = resolver.LookupSRV(ctx, service, proto, name)
		return err
	})
	return cname, records, err
}

// retry repeats lookup with a longer timeout as long as nameservers are late. Without StrictErrors, "not
// found" may result from a query without a response, such as the one in the right search domain. So retry
// confirms it with StrictErrors. A successful lookup needs no confirmation.
func (r *Resolver) retry(ctx context.Context, lookup func(*net.Resolver) error) error {
	timeout := cmp.Or(r.timeout, minTimeout)
	strict := false
	for {
		var timedOut atomic.Bool
		err := lookup(&net.Resolver{PreferGo: r.Nameserver != nil, StrictErrors: strict, Dial: r.dial(timeout, &timedOut)})
		var dns *net.DNSError
		notFound := errors.As(err, &dns) && dns.IsNotFound
		switch {
		case err == nil, !timedOut.Load(), ctx.Err() != nil:
			return err
		case notFound && !strict:
			strict = true
		case notFound, timeout >= maxTimeout:
			return err
		default:
			timeout *= 2
			strict = false
		}
	}
}

// dial returns a function that connects to a nameserver. If the exchange takes longer than timeout, the connection
// fails and timedOut is set.
func (r *Resolver) dial(timeout time.Duration, timedOut *atomic.Bool) func(ctx context.Context, network, address string) (net.Conn, error) {
	connect := r.Nameserver
	if connect == nil {
		connect = new(net.Dialer).DialContext
	}
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, timeout) // ctx ends with the exchange
		conn, err := connect(ctx, network, address)
		if err != nil {
			timedOut.CompareAndSwap(false, errors.Is(ctx.Err(), context.DeadlineExceeded))
			cancel()
			return nil, err
		}
		context.AfterFunc(ctx, func() {
			defer cancel()
			if errors.Is(ctx.Err(), context.DeadlineExceeded) {
				timedOut.Store(true)
				_ = conn.SetDeadline(time.Unix(1, 0)) // fails if the exchange has just ended
				return
			}
			_ = conn.Close() // ends the read of a cancelled lookup; otherwise conn is closed already
		})
		return conn, nil
	}
}
