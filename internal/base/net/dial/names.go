package dial

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/logd-io/logd/internal/base/net/lookup"
)

const (
	maxNames     = 256 // how many names are remembered; the least recently used one is forgotten first
	maxAddresses = 64  // how many addresses of a name are remembered

	// lookupGrace is how long a dial waits for a lookup if it knows an address. It is a fraction of the
	// shortest heartbeat timeout, but more than a nearby name server takes.
	lookupGrace = 50 * time.Millisecond
	// lookupTimeout limits a lookup. It is long: with several search domains and a silent name server,
	// each domain takes a second or more.
	lookupTimeout = 30 * time.Second
	// staleLookupTime is how long lookups may still return the address that a host has left. Kubernetes caches for 30 s.
	staleLookupTime = 45 * time.Second
)

// ErrClosed is returned after Close.
var ErrClosed = errors.New("the resolver is closed")

// Resolver looks up the addresses of a host. Package lookup has one, and so does package [net].
type Resolver interface {
	LookupNetIP(ctx context.Context, network, host string) ([]netip.Addr, error)
}

// Config is the configuration of Names. The zero value is right for a program.
type Config struct {
	Resolver Resolver // nil: a lookup.Resolver
	// Connect opens a connection to an IP address and port; if it is nil, a net.Dialer is used.
	Connect func(ctx context.Context, network, address string) (net.Conn, error)

	Registerer prometheus.Registerer // nil: not exported
}

// Names remembers the addresses of hosts. It is safe for concurrent use.
type Names struct {
	cfg     Config
	metrics *metrics
	ctx     context.Context //nolint:containedctx // ends with Close; lookups outlive the dials that begin them
	cancel  context.CancelCauseFunc
	work    sync.WaitGroup // lookups and attempts to connect; Add under mu while not closed

	mu     sync.Mutex
	closed bool             // guarded by mu
	uses   uint64           // guarded by mu; a logical clock for finding the least recently used name
	hosts  map[string]*host // by name; guarded by mu
}

// host holds the known addresses of a name. It is guarded by the mu of Names.
type host struct {
	lastUse     uint64         // value of Names.uses at the last use
	response    []netip.Addr   // the result of the newest successful lookup; never changed in place
	hint        netip.Addr     // see Names.Hint; the zero value: none
	hintIsNewer bool           // the hint is more recent than the response
	formerHint  netip.Addr     // the hint before the current one
	hintedAt    time.Time      // when the hint changed
	pending     *pendingLookup // the current lookup; may be nil
}

// pendingLookup is a lookup in progress. Its results are written before done is closed.
type pendingLookup struct {
	began      time.Time
	cancel     context.CancelFunc
	done       chan struct{}
	addrs      []netip.Addr // the addresses that it found
	candidates []netip.Addr // addrs and the hint
	err        error
}

// New returns Names that know no address yet.
func New(cfg Config) (*Names, error) {
	if cfg.Resolver == nil {
		cfg.Resolver = new(lookup.Resolver)
	}
	if cfg.Connect == nil {
		cfg.Connect = new(net.Dialer).DialContext
	}
	m, err := newMetrics(cfg.Registerer)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancelCause(context.Background())
	return &Names{cfg: cfg, metrics: m, ctx: ctx, cancel: cancel, hosts: map[string]*host{}}, nil
}

// Close ends all lookups and dials, and waits for them.
func (n *Names) Close() error {
	n.mu.Lock()
	n.closed = true
	n.mu.Unlock()
	n.cancel(ErrClosed)
	n.work.Wait()
	return nil
}

// Hint notes that the host was found at addr by other means than a lookup. The address is used if
// a lookup is late or fails, or if none of the addresses that it found responds. For staleLookupTime, it also
// comes before a lookup that returns the former hint, at which another host may accept connections by now.
func (n *Names) Hint(name string, addr netip.Addr) {
	if isAddress(name) || !addr.IsValid() {
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if h := n.host(name); h.hint != addr.Unmap() {
		h.formerHint = h.hint
		h.hintedAt = time.Now()
		h.hint = addr.Unmap()
		h.hintIsNewer = true
	}
}

// LookupNetIP returns at least one address of a host. If the lookup is fast, it returns that
// result. Otherwise it returns the remembered addresses. If there are none, it waits for the
// lookup until ctx ends.
func (n *Names) LookupNetIP(ctx context.Context, name string) ([]netip.Addr, error) {
	if addr, err := netip.ParseAddr(name); err == nil {
		return []netip.Addr{addr}, nil
	}
	l, known := n.ensureLookup(name)
	var late <-chan time.Time
	if len(known) > 0 {
		timer := time.NewTimer(time.Until(l.began.Add(lookupGrace)))
		defer timer.Stop()
		late = timer.C
	}
	select {
	case <-l.done:
		if l.err == nil {
			return l.addrs, nil
		}
		if len(known) == 0 {
			return nil, l.err
		}
	case <-late:
	case <-ctx.Done():
		return nil, noResponseError(ctx, name)
	}
	n.metrics.remembered.Inc()
	return known, nil
}

// Resolve waits for a lookup of name. Unlike LookupNetIP, it never returns remembered addresses or hints.
func (n *Names) Resolve(ctx context.Context, name string) ([]netip.Addr, error) {
	l, _ := n.ensureLookup(name)
	select {
	case <-l.done:
		return l.addrs, l.err
	case <-ctx.Done():
		return nil, noResponseError(ctx, name)
	}
}

func noResponseError(ctx context.Context, name string) error {
	return fmt.Errorf("lookup %s: no nameserver has responded yet: %w", name, context.Cause(ctx))
}

// ensureLookup starts a lookup of a name, unless there is one in progress. It also returns the remembered
// addresses, the most likely first.
func (n *Names) ensureLookup(name string) (_ *pendingLookup, known []netip.Addr) {
	n.mu.Lock()
	defer n.mu.Unlock()
	h := n.host(name)
	if h.pending == nil {
		h.pending = n.startLookup(name, h)
	}
	return h.pending, h.known()
}

// known returns the addresses of h, the newest first.
func (h *host) known() []netip.Addr {
	switch {
	case !h.hint.IsValid():
		return h.response
	case h.hintIsNewer:
		others := slices.DeleteFunc(slices.Clone(h.response), func(a netip.Addr) bool { return a == h.hint })
		return append([]netip.Addr{h.hint}, others...)
	case slices.Contains(h.response, h.hint):
		return h.response
	}
	return append(slices.Clone(h.response), h.hint)
}

// host returns the entry for a name. If there are too many names, it forgets another one.
// The caller holds mu.
func (n *Names) host(name string) *host {
	n.uses++
	h := n.hosts[name]
	if h == nil {
		if len(n.hosts) >= maxNames {
			n.evictOldest()
		}
		h = &host{}
		n.hosts[name] = h
	}
	h.lastUse = n.uses
	return h
}

// evictOldest removes the least recently used name. The caller holds mu.
func (n *Names) evictOldest() {
	var oldest string
	for name, h := range n.hosts {
		if o := n.hosts[oldest]; o == nil || h.lastUse < o.lastUse {
			oldest = name
		}
	}
	if l := n.hosts[oldest].pending; l != nil {
		l.cancel()
	}
	delete(n.hosts, oldest)
}

// startLookup starts a lookup of name for h. The caller holds mu.
func (n *Names) startLookup(name string, h *host) *pendingLookup {
	// The lookup outlasts its dial. With a name server slower than the dials' timeout, none would ever finish.
	ctx, cancel := context.WithTimeoutCause(n.ctx, lookupTimeout, fmt.Errorf("no response in %s", lookupTimeout))
	l := &pendingLookup{began: time.Now(), cancel: cancel, done: make(chan struct{})}
	if n.closed {
		cancel()
		l.err = ErrClosed
		close(l.done)
		return l
	}
	n.work.Go(func() {
		defer cancel()
		defer close(l.done)
		addrs, err := n.cfg.Resolver.LookupNetIP(ctx, "ip", name)
		if err == nil && len(addrs) == 0 {
			err = fmt.Errorf("lookup %s: the response is empty", name)
		}
		l.err = err
		if err != nil && n.ctx.Err() == nil {
			n.metrics.failures.Inc()
		}
		for _, a := range addrs[:min(len(addrs), maxAddresses)] {
			l.addrs = append(l.addrs, a.Unmap())
		}
		n.mu.Lock()
		defer n.mu.Unlock()
		h.pending = nil
		// A failed lookup keeps the old addresses, so that an outage of DNS does not separate the nodes.
		if err == nil {
			h.response = l.addrs
			h.hintIsNewer = slices.Contains(l.addrs, h.formerHint) && time.Since(h.hintedAt) < staleLookupTime
			l.candidates = h.known()
		}
	})
	return l
}

// spawn runs f in a goroutine that Close waits for. f must end soon after n.ctx. After Close,
// spawn does nothing and returns false.
func (n *Names) spawn(f func()) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if !n.closed {
		n.work.Go(f)
	}
	return !n.closed
}

// isAddress returns whether there is nothing to look up: name is empty or an IP address.
func isAddress(name string) bool {
	_, err := netip.ParseAddr(name)
	return name == "" || err == nil
}
