// Package kafka serves Kafka's protocol. The proxy poses as a cluster of one broker, and hides failovers by holding
// requests. It keeps nothing beyond a connection. DESIGN.md has the invariants.
package kafka

import (
	"context"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/logd-io/logd/internal/base/limits/membudget"
	"github.com/logd-io/logd/internal/base/net/netlimit"
	"github.com/logd-io/logd/internal/base/observe/loglimit"
	"github.com/logd-io/logd/internal/proxy/auth/caller"
	"github.com/logd-io/logd/internal/proxy/calls/consume"
	"github.com/logd-io/logd/internal/proxy/calls/produce"
	"github.com/logd-io/logd/internal/proxy/calls/relay"
	"github.com/logd-io/logd/internal/proxy/calls/session"
)

// Config is what a Server needs of its proxy.
type Config struct {
	Relay    *relay.Relay
	Sessions *session.Store
	Produces *produce.Service
	Reads    *consume.Service
	Logger   hclog.Logger

	MaxBatchBytes int // the largest batch after translation, at most record.MaxKafkaBatch
	// DefaultPartitions is for the new topics whose clients name no number. 0 stands for 1.
	DefaultPartitions int

	// Handshake secures a connection that a listener has accepted.
	Handshake func(raw net.Conn) (net.Conn, *caller.Conn, error)
	// HandshakeTimeout is the time for that, and for SASL.
	HandshakeTimeout time.Duration
	Patience         func(remote net.Addr) netlimit.Patience
	// Admit counts a request towards the proxy's limits on calls, until leave is called. Beyond them it returns OVERLOADED.
	Admit      func(ctx context.Context, canWait bool) (leave func(), err error)
	Memory     *membudget.Budget
	Registerer prometheus.Registerer
}

// Server serves the connections of Kafka's clients.
type Server struct {
	Config

	apis     []api
	metrics  *metrics
	outage   outage
	refusals loglimit.Limiter[refusalKind]
	closings loglimit.Limiter[struct{}]

	draining, closed context.Context //nolint:containedctx // events, not request contexts
	drain, close     context.CancelFunc

	mu       sync.Mutex // orders a new connection and Drain
	serving  sync.WaitGroup
	watching sync.WaitGroup
}

// New returns a Server, which watches the routing tables until Close.
func New(cfg Config) (*Server, error) {
	m, err := newMetrics(cfg.Registerer)
	if err != nil {
		return nil, err
	}
	s := &Server{Config: cfg, apis: servedAPIs(), metrics: m}
	s.closed, s.close = context.WithCancel(context.Background())
	s.draining, s.drain = context.WithCancel(s.closed)
	s.watching.Go(func() { s.outage.watch(s.closed, cfg.Relay.Tables) })
	return s, nil
}

// Serve accepts connections until Drain or Close, and closes lis. Clients learn that the broker is at the advertised
// host:port. If that is empty, they learn the local address of their connection.
func (s *Server) Serve(lis net.Listener, advertised string) error {
	defer lis.Close()
	defer context.AfterFunc(s.draining, func() { _ = lis.Close() })() // Accept then fails
	return netlimit.AcceptUntil(lis, s.draining.Done(), func(raw net.Conn) {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.draining.Err() != nil {
			_ = raw.Close() // it has no request yet
			return
		}
		s.serving.Go(func() { s.serveConn(raw, advertised) })
	})
}

// Drain accepts no more connections or requests, and ends long polls. It returns once each connection has sent its
// pending responses and is closed.
func (s *Server) Drain() {
	s.mu.Lock()
	s.drain()
	s.mu.Unlock()
	s.serving.Wait()
}

// Close closes all connections at once, and waits for their goroutines.
func (s *Server) Close() {
	s.close()
	s.Drain()
	s.watching.Wait()
}
