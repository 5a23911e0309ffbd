// Package httpdoor serves HTTP to the clients of a proxy: plain routes for curl and browsers,
// and the Connect and gRPC-Web protocols.
//
// Every request becomes calls of the proxy's gRPC services, so the package decides nothing about
// records, permissions or rates. pkg/proxy/DESIGN.md has the invariants, and docs/http.md the routes.
package httpdoor

import (
	"context"
	"errors"
	"net"
	"net/http"
	"path"
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc/reflection"

	"github.com/logd-io/logd/internal/base/limits/membudget"
	"github.com/logd-io/logd/internal/base/net/netlimit"
	"github.com/logd-io/logd/internal/base/net/revoked"
	"github.com/logd-io/logd/internal/base/observe/series"
	"github.com/logd-io/logd/internal/proxy/auth/caller"
	"github.com/logd-io/logd/internal/proxy/auth/oidc"
	"github.com/logd-io/logd/internal/proxy/auth/tokens"
	"github.com/logd-io/logd/internal/proxy/calls/relay"
	"github.com/logd-io/logd/internal/proxy/protocols/console"
	"github.com/logd-io/logd/internal/proxy/protocols/inproc"
	"github.com/logd-io/logd/internal/wire/authtoken"
)

// Config holds the dependencies and settings of a Door.
type Config struct {
	Services *inproc.Server
	Topic    string        // the topic of log.v1.Log
	Cluster  func() string // returns the uuid of the proxy's cluster, or "" until it is known
	// Admit returns an error if the proxy is too loaded to accept a new call of that path. The Door calls it before it
	// reads a body.
	Admit func(path string) error
	// The Door calls Enter before an append and Leave after it. A drain then waits for the complete append, including
	// the time before and between its gRPC calls.
	Enter, Leave func()
	Health       func() (write, read Availability)
	Nodes        func() []NodeHealth // optional
	HasConsole   bool

	IsAuthenticated bool           // callers need a certificate or a token
	Tokens          *tokens.File   // nil: there are none
	Issuers         *oidc.Verifier // nil: there are none
	// Revoked names the principals whose tokens no longer count. It may be nil.
	Revoked       *revoked.File
	IsOwnHost     func(name string) bool // for names other than localhost and IP addresses
	Origins       []string               // the origins of the web pages that may call the proxy
	RequireHeader string                 // the header that every request needs; empty: none

	Memory          *membudget.Budget
	MaxHeaderBytes  int
	MaxMessageBytes int
	MaxStreams      int // the limit for one HTTP/2 connection
	// HeaderTimeout limits the time for reading a request's headers. The limit for a complete request, and for each
	// write during a netlimit.Watch, is three times as long. The limit for an idle connection is six times as long.
	HeaderTimeout time.Duration

	Logger     hclog.Logger
	Registerer prometheus.Registerer
}

// Door is an HTTP server for the connections that it is given.
type Door struct {
	cfg      Config
	callers  caller.Listener
	timeout  time.Duration // limits a whole request
	server   *http.Server
	listener *handoffListener
	conns    sync.WaitGroup
	handlers sync.RWMutex          // each handler holds a read lock: on HTTP/2, handlers outlive their connection
	mux      func() *http.ServeMux // made for the first request: many proxies never get one
	console  func() map[string]*console.File
	guards   guards
	decoding decodeBudget
	refused  *prometheus.CounterVec // by guard

	draining context.Context //nolint:containedctx // ends when Drain is called
	drain    context.CancelFunc
	closed   context.Context //nolint:containedctx // ends when Close is called
	close    context.CancelFunc
}

// New returns a Door, and adds gRPC's reflection to cfg.Services. It starts no goroutine.
func New(cfg Config) (*Door, error) {
	d := &Door{cfg: cfg, timeout: 3 * cfg.HeaderTimeout}
	d.callers = caller.Listener{IsAuthenticated: cfg.IsAuthenticated, Tokens: cfg.Tokens, Issuers: cfg.Issuers, Revoked: cfg.Revoked, Memory: cfg.Memory}
	d.refused = prometheus.NewCounterVec(prometheus.CounterOpts{
		Namespace: "logproxy", Name: "http_refused_total",
		Help: "HTTP requests refused for their host, origin or token, a missing header, or the memory limit for bodies.",
	}, []string{"reason"})
	for _, guard := range []string{"host", "origin", "token", "header", "bodies"} {
		d.refused.WithLabelValues(guard)
	}
	if err := series.Register(cfg.Registerer, d.refused); err != nil {
		return nil, err
	}
	d.guards = guards{cfg: &d.cfg, refused: d.refused}
	reflection.Register(cfg.Services) // for gRPC on a connection that began with another request
	d.closed, d.close = context.WithCancel(context.Background())
	d.draining, d.drain = context.WithCancel(d.closed)
	d.listener = &handoffListener{conns: make(chan net.Conn), closed: d.draining.Done(), close: d.drain}
	d.mux = sync.OnceValue(d.newMux)
	d.console = sync.OnceValue(func() map[string]*console.File { return console.Files(cfg.RequireHeader) })
	d.server = &http.Server{
		Handler:   http.HandlerFunc(d.serve),
		Protocols: new(http.Protocols),
		HTTP2: &http.HTTP2Config{
			MaxConcurrentStreams: cfg.MaxStreams, MaxReadFrameSize: 16 << 10,
			MaxReceiveBufferPerStream: streamWindowBytes, MaxReceiveBufferPerConnection: connWindowBytes,
		},
		MaxHeaderBytes:    cfg.MaxHeaderBytes,
		ReadHeaderTimeout: cfg.HeaderTimeout, ReadTimeout: d.timeout, IdleTimeout: 2 * d.timeout,
		ErrorLog:    cfg.Logger.StandardLogger(&hclog.StandardLoggerOptions{ForceLevel: hclog.Debug}), // clients cause these lines
		BaseContext: func(net.Listener) context.Context { return d.closed },
		ConnContext: func(ctx context.Context, c net.Conn) context.Context { return context.WithValue(ctx, connKey{}, c) },
		ConnState:   d.noteState,
	}
	if cfg.Issuers != nil {
		d.server.MaxHeaderBytes = maxLoginHeaderBytes
	}
	d.server.Protocols.SetHTTP1(true)
	d.server.Protocols.SetUnencryptedHTTP2(true) // TLS lies below a Conn, where the server does not see it
	return d, nil
}

func (d *Door) noteState(conn net.Conn, state http.ConnState) {
	c := conn.(*Conn)
	c.headers.noteState(state)
	switch state {
	case http.StateNew:
		d.conns.Add(1)
		c.memory.Set(membudget.ConnBytes)
	case http.StateActive, http.StateIdle:
		c.mayBeSending.Store(state == http.StateActive)
	case http.StateClosed:
		c.memory.Release()
		d.conns.Done()
	}
}

func (d *Door) serve(w http.ResponseWriter, r *http.Request) {
	d.handlers.RLock()
	defer d.handlers.RUnlock()
	// Close has stopped waiting for handlers, so this one could outlive the services (X8).
	if d.closed.Err() != nil {
		panic(http.ErrAbortHandler)
	}
	defer func() {
		// net/http would report the panic only at the debug level of its ErrorLog.
		if bug := recover(); bug != nil {
			d.cfg.Logger.Error("a request has caused a panic", "panic", bug, "stack", string(debug.Stack()))
			panic(http.ErrAbortHandler)
		}
	}()
	conn := r.Context().Value(connKey{}).(*Conn)
	conn.mayBeSending.Store(r.ProtoMajor == 1 && r.ContentLength != 0)
	if r.ProtoMajor == 2 {
		stream := timedStream{w, conn}
		defer stream.arm() // bounds the write of the data that is still buffered when the handler returns
		w = stream
	}
	if d.cfg.Issuers != nil && !d.dropLoginHeaders(w, r) {
		return
	}
	if d.serveConsole(w, r) {
		return
	}
	// Trimming or cleaning the path would turn one key into another.
	if opaque := withOpaqueKey(r); opaque != nil {
		d.mux().ServeHTTP(w, opaque)
		return
	}
	if escaped := r.URL.EscapedPath(); len(escaped) > len("//") && strings.HasSuffix(escaped, "/") {
		r = r.Clone(r.Context())
		r.URL.Path = strings.TrimSuffix(r.URL.Path, "/")
		r.URL.RawPath = strings.TrimSuffix(r.URL.RawPath, "/")
	}
	if r.URL.Path != path.Clean(r.URL.Path) { // the mux would redirect, which curl takes for a success
		d.guarded(noRoute, (*exchange).fail).ServeHTTP(w, r)
		return
	}
	d.mux().ServeHTTP(w, r)
}

// Run serves until Drain or Close is called.
func (d *Door) Run() error {
	if err := d.server.Serve(d.listener); !errors.Is(err, http.ErrServerClosed) && d.draining.Err() == nil {
		return err
	}
	return nil
}

// Take passes c to the server, which serves it and then closes it. It blocks until Run has accepted c.
func (d *Door) Take(c *Conn) {
	c.api = d
	c.watchedTimeout = d.timeout
	c.callers = d.callers.NewConn(c.Caller, c.Keep)
	c.memory = c.callers.Account().Reserve(membudget.Calls)
	if d.cfg.Issuers != nil {
		c.headers = &headerMeter{memory: c.callers.Account().Reserve(membudget.Requests)}
	}
	select {
	case d.listener.conns <- c:
	case <-d.draining.Done():
		// The server accepts no more, so nobody else would close the connection.
		c.Abort()
	}
}

// Drain closes idle connections and ends live tails. It blocks until the other requests have their
// responses, or until Close.
func (d *Door) Drain() {
	d.drain()
	_ = d.server.Shutdown(d.closed) // fails only after Close
}

// interruptible returns the context for a response that may take long. A drain cancels it instead of waiting, and so
// does the revocation of the caller's token.
func (d *Door) interruptible(ctx context.Context) (context.Context, context.CancelCauseFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	stopDrain := context.AfterFunc(d.draining, func() { cancel(relay.ErrStopping) })
	stopRevoke := caller.OnRevoke(ctx, func() { cancel(tokens.ErrRevoked) })
	return ctx, func(err error) {
		stopDrain()
		stopRevoke()
		cancel(err)
	}
}

// endless is interruptible for a response that has no end of its own. The expiry of the caller's token ends it too (J5).
func (d *Door) endless(ctx context.Context) (context.Context, context.CancelCauseFunc) {
	ctx, cancel := d.interruptible(ctx)
	stop := caller.OnExpiry(ctx, func() { cancel(authtoken.ErrExpired) })
	return ctx, func(err error) {
		stop()
		cancel(err)
	}
}

// Close ends all connections and waits for their handlers.
func (d *Door) Close() {
	d.drain()            // or closing a connection could wait for its client
	_ = d.server.Close() // it only returns the error of handoffListener.Close, which is nil
	d.close()
	d.handlers.Lock()
	defer d.handlers.Unlock()
	d.conns.Wait()
}

// Conn is a connection on which a client speaks HTTP, after any TLS handshake.
type Conn struct {
	net.Conn
	Caller string // the name in the client's certificate; empty: it showed none
	// Keep counts the connection towards the given caller's connection limit, or returns an error if it is refused. The
	// Door calls it for each request that passes the guards, until it succeeds.
	Keep func(caller string) error
	// Abort closes the connection without sending anything more.
	Abort func()
	// Patience limits each write.
	Patience netlimit.Patience

	api            *Door
	mayBeSending   atomic.Bool // a request has begun, and is not known to be read to its end
	callers        *caller.Conn
	memory         membudget.Reservation
	headers        *headerMeter // nil without issuers, since all headers are small then
	waitingBodies  atomic.Int32
	watches        atomic.Int32
	watchedTimeout time.Duration
	cutOnce        sync.Once
}

type connKey struct{}

// Write fails if the client does not accept b in time. Each write has its own deadline, since one deadline for the
// complete response would end live tails.
func (c *Conn) Write(b []byte) (int, error) {
	deadline := c.writeDeadline()
	if err := c.SetWriteDeadline(deadline); err != nil {
		return 0, err
	}
	n, err := c.Conn.Write(b)
	c.noteWrite(deadline, err)
	return n, err
}

// AddWatches implements netlimit.Watcher.
func (c *Conn) AddWatches(n int) { c.watches.Add(int32(n)) }

func (c *Conn) writeTimeout() time.Duration {
	if c.watches.Load() > 0 {
		// The client owns an exclusive cursor, which its standby cannot take while the write blocks.
		return c.watchedTimeout
	}
	return c.Patience.Timeout
}

// writeDeadline returns the deadline of a write that begins now, or the zero time.
func (c *Conn) writeDeadline() time.Time {
	if timeout := c.writeTimeout(); timeout > 0 {
		return time.Now().Add(timeout)
	}
	return time.Time{}
}

// noteWrite reports the connection's first write that has timed out.
func (c *Conn) noteWrite(deadline time.Time, err error) {
	if err != nil && !deadline.IsZero() && !time.Now().Before(deadline) {
		c.cutOnce.Do(func() { c.Patience.OnCut(c.writeTimeout(), c.watches.Load() > 0) })
	}
}

// handoffListener is the listener from which the server accepts the connections passed to Door.Take.
type handoffListener struct {
	conns  chan net.Conn
	closed <-chan struct{}
	close  func()
}

func (a *handoffListener) Accept() (net.Conn, error) {
	select {
	case c := <-a.conns:
		return c, nil
	case <-a.closed:
		return nil, net.ErrClosed
	}
}

func (a *handoffListener) Close() error {
	a.close()
	return nil
}

func (a *handoffListener) Addr() net.Addr { return new(net.TCPAddr) }
