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

// How long a nameserver may take to answer before the next one is asked. The time doubles when a lookup
// fails because none has answered in time, since some nameservers are slow for names that they do not
// know yet.
const (
	patienceMin = 500 * time.Millisecond
	patienceMax = 8 * time.Second // more than the five seconds of resolv.conf, which then apply
)

// Resolver is the standard library's resolver with a shorter timeout for each nameserver. The zero value
// asks the nameservers of resolv.conf.
type Resolver struct {
	// Nameserver connects to a nameserver; nil: the operating system does.
	Nameserver func(ctx context.Context, network, address string) (net.Conn, error)

	patience time.Duration // the first timeout; 0: patienceMin. For tests
}

// LookupNetIP is like [net.Resolver.LookupNetIP].
func (r *Resolver) LookupNetIP(ctx context.Context, network, host string) (addrs []netip.Addr, err error) {
	err = r.ask(ctx, func(with *net.Resolver) (err error) {
		addrs, err = with.LookupNetIP(ctx, network, host)
		return err
	})
	return addrs, err
}

// LookupHost is like [net.Resolver.LookupHost].
func (r *Resolver) LookupHost(ctx context.Context, host string) (addrs []string, err error) {
	err = r.ask(ctx, func(with *net.Resolver) (err error) {
		addrs, err = with.LookupHost(ctx, host)
		return err
	})
	return addrs, err
}

// LookupSRV is like [net.Resolver.LookupSRV].
func (r *Resolver) LookupSRV(ctx context.Context, service, proto, name string) (cname string, records []*net.SRV, err error) {
	err = r.ask(ctx, func(with *net.Resolver) (err error) {
		cname, records, err = with.LookupSRV(ctx, service, proto, name)
		return err
	})
	return cname, records, err
}

// ask repeats lookup with a longer timeout as long as nameservers are late. Without StrictErrors, "not
// found" may result from an unanswered query, such as the one in the right search domain. So ask
// confirms it with StrictErrors. A successful lookup needs no confirmation.
func (r *Resolver) ask(ctx context.Context, lookup func(*net.Resolver) error) error {
	patience, strict := cmp.Or(r.patience, patienceMin), false
	for {
		var late atomic.Bool
		err := lookup(&net.Resolver{PreferGo: r.Nameserver != nil, StrictErrors: strict, Dial: r.dial(patience, &late)})
		var dns *net.DNSError
		missing := errors.As(err, &dns) && dns.IsNotFound
		switch {
		case err == nil, !late.Load(), ctx.Err() != nil:
			return err
		case missing && !strict:
			strict = true
		case missing, patience >= patienceMax:
			return err
		default:
			patience, strict = 2*patience, false
		}
	}
}

// dial returns a function that connects to a nameserver. The parameter patience is the connection's timeout. If the
// timeout expires, the flag late is set.
func (r *Resolver) dial(patience time.Duration, late *atomic.Bool) func(ctx context.Context, network, address string) (net.Conn, error) {
	connect := r.Nameserver
	if connect == nil {
		connect = new(net.Dialer).DialContext
	}
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, patience) // ctx ends with the exchange
		conn, err := connect(ctx, network, address)
		if err != nil {
			late.CompareAndSwap(false, errors.Is(ctx.Err(), context.DeadlineExceeded))
			cancel()
			return nil, err
		}
		context.AfterFunc(ctx, func() {
			defer cancel()
			if errors.Is(ctx.Err(), context.DeadlineExceeded) {
				late.Store(true)
				_ = conn.SetDeadline(time.Unix(1, 0)) // fails if the exchange has just ended
				return
			}
			_ = conn.Close() // ends the read of a cancelled lookup; otherwise conn is closed already
		})
		return conn, nil
	}
}
