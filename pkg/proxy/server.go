package proxy

import (
	"cmp"
	"context"
	"errors"
	"net"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	_ "google.golang.org/grpc/encoding/gzip" // for clients that compress; their responses are compressed too
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/reflection"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/base/limits/membudget"
	"github.com/logd-io/logd/internal/base/limits/throttle"
	"github.com/logd-io/logd/internal/base/net/netlimit"
	"github.com/logd-io/logd/internal/base/observe/loglimit"
	"github.com/logd-io/logd/internal/base/rpc/rpcserver"
	"github.com/logd-io/logd/internal/base/rpc/services"
	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/proxy/calls/relay"
	"github.com/logd-io/logd/internal/wire/authtoken"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// The listener's limits that need no setting.
const (
	maxMessageBytes = 1<<20 + 64<<10 // the largest record plus the rest of its message
	maxHeaderBytes  = 16 << 10       // limits the headers of one call

	// The owner of an exclusive cursor gets a ping when it is silent for pingTime, and has pingTimeout to respond.
	pingTime        = 30 * time.Second
	pingTimeout     = 10 * time.Second
	minPingInterval = 5 * time.Second // clients on other machines that ping more often are disconnected

	// The windows are fixed, so the data that a client may send on one call before the proxy reads it
	// does not grow with the measured bandwidth.
	streamWindowBytes = 256 << 10
	connWindowBytes   = 1 << 20
	// streamWorkers goroutines take one call after another, so their stacks need not grow each time.
	// Further calls get goroutines of their own.
	streamWorkers = 288

	checkInterval = 500 * time.Millisecond // a stream whose send blocks for this long counts as unread
)

// bounds limits the resources that clients can make the proxy hold.
type bounds struct {
	conns        *netlimit.Gate             // connections that have finished their handshake
	unidentified *netlimit.PendingConns     // connections that have not finished it yet
	turns        *netlimit.HandshakeLimiter // limits concurrent handshakes; nil without TLS
	calls        *admission
	unread       *unreadStreams
	memory       *membudget.Budget
	probes       *membudget.Account // for health checks without an identity
	cutLog       loglimit.Limiter[struct{}]
}

// newBounds returns the bounds that cfg sets. With authentication the proxy can tell clients apart, and no client gets
// more than half of the connections or calls.
func newBounds(cfg *config.Proxy, principalOf func(context.Context) (string, error), rates *throttle.Throttle, m *metrics, reg prometheus.Registerer) (*bounds, error) {
	budget := netlimit.ClientBudget(netlimit.FileLimit())
	memory := membudget.New(int(cfg.MemoryBudget()), m.refusedCalls.WithLabelValues("memory").Inc)
	if limit := cmp.Or(cfg.Limits.MaxConnections, memory.MaxConns()); limit != 0 {
		// A setting cannot exceed what the limit of open files allows, or clients would leave none for the nodes.
		budget.Kept = min(limit, budget.Kept)
	}
	share := func(n int) int {
		if !cfg.Listener.IsAuthenticated() {
			return n
		}
		return (n + 1) / 2
	}
	b := &bounds{
		conns:        netlimit.NewFairGate(budget.Kept, share(budget.Kept)),
		unidentified: netlimit.NewPendingConns(budget.New, m.refusedConns.WithLabelValues("unknown").Inc),
		calls: &admission{
			gate:        netlimit.NewFairGate(cfg.Limits.MaxCalls, share(cfg.Limits.MaxCalls)),
			waitGate:    netlimit.NewFairGate(cfg.Limits.MaxCalls, share(cfg.Limits.MaxCalls)),
			principalOf: principalOf, m: m, rates: rates,
		},
		unread: newUnread(cfg.Limits.MaxUnread, m),
		memory: memory,
		probes: membudget.New(probeBytes, func() {}).For(""),
	}
	if !cfg.Listener.TLS.IsZero() {
		b.turns = netlimit.NewHandshakeLimiter()
	}
	return b, errors.Join(m.registerGauges(reg, b), memory.Register(reg, "logproxy"))
}

// capped returns the default size of a buffer that has a limit of its own, or that part of the budget if it is less.
func (b *bounds) capped(size, divisor int64) int64 {
	if b.memory == nil {
		return size
	}
	return min(size, int64(b.memory.Limit())/divisor)
}

// sharedAccount returns the budget for the work that a principal's calls share. A sidecar's only principal may use all.
func (p *Proxy) sharedAccount(principal string) *membudget.Account {
	if !p.cfg.Listener.IsAuthenticated() {
		principal = ""
	}
	return p.bounds.memory.For(principal)
}

// run periodically checks the unread streams, until ctx ends.
func (b *bounds) run(ctx context.Context) error {
	tick := wait.NewTicker(checkInterval)
	defer tick.Stop()
	for {
		b.unread.check()
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
	}
}

// newServer returns the gRPC server for clients, with the services that p has at this point. If tls is nil,
// the server speaks plaintext.
func (p *Proxy) newServer(tls *tlsconf.Source, m *metrics, pass *passthrough) *rpcserver.Server {
	limits := p.cfg.Limits
	b := p.bounds
	failures := &handshakeLog{logger: p.log}
	handshakes := netlimit.Admission{
		Handshakes: b.turns,
		Failed: func(remote net.Addr, err error) {
			// An HTTP client and an unused connection leave the handshake as errors, but nothing has failed.
			if _, ok := errors.AsType[*httpHandoff](err); ok || errors.Is(err, errUnused) {
				return
			}
			m.failedHandshakes.Inc()
			failures.failed(remote, err)
		},
	}
	headerBytes := maxHeaderBytes
	if len(p.cfg.Listener.JWT) > 0 {
		headerBytes = authtoken.SizeWithHeaders
	}
	detector := p.newProtocolDetector(tls)
	table := services.New(p.serviceConfig(m))
	p.register(table)
	reflection.Register(table) // v1 and v1alpha
	return rpcserver.New(rpcserver.Config{
		Services: table, Unknown: pass.handler(), Authenticate: p.authenticate,
		Handshake: func(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
			conn, info, err := handshakes.Admit(raw, detector.forConn(raw, p.revoked).handshake)
			if client, ok := errors.AsType[*httpHandoff](err); ok {
				p.takeHTTP(raw.(*netlimit.Conn), client)
				return nil, nil, rpcserver.ErrTaken
			}
			if err != nil {
				return nil, nil, err
			}
			if err := p.identifyConn(raw.(*netlimit.Conn), grpcClientOf(info)); err != nil {
				return nil, nil, err
			}
			return conn, info, nil
		},
		HandshakeTimeout: limits.HandshakeTimeout,
		MaxStreams:       limits.MaxConcurrentStreams, MaxMessageBytes: maxMessageBytes, MaxHeaderBytes: headerBytes,
		StreamWindow: streamWindowBytes, ConnWindow: connWindowBytes,
		PingTime: pingTime, PingTimeout: pingTimeout, MinPingInterval: minPingInterval, Patience: p.patienceFor,
		Account:     func(info credentials.AuthInfo) *membudget.Account { return grpcClientOf(info).account() },
		CallBytes:   membudget.ProxiedCallBytes,
		IsEssential: func(method string) bool { return method == healthv1.Health_Check_FullMethodName },
		Workers:     streamWorkers,

		ProduceStreams: []string{logv1.Log_ProduceStream_FullMethodName, logv1.Topics_ProduceStream_FullMethodName, logv1.Topics_ProduceBatchStream_FullMethodName},
		MaxUnreadBytes: rpcserver.MaxUnreadBytes,
	})
}

// serviceConfig returns the codec and the interceptors of every call, over gRPC and HTTP alike.
func (p *Proxy) serviceConfig(m *metrics) services.Config {
	b := p.bounds
	// One interceptor, since a chain allocates for each further one on every call.
	unary := func(ctx context.Context, req any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
		return m.unary(ctx, req, info, func(ctx context.Context, req any) (any, error) {
			p.drainer.open.enter()
			defer p.drainer.open.leave()
			return b.calls.unary(ctx, req, info, handler)
		})
	}
	return services.Config{
		Codec: relay.Codec(), Stats: p.tracing.ServerStats(),
		Unary: []grpc.UnaryServerInterceptor{unary},
		// The metrics precede admission and revocation, so that they count those statuses too.
		Stream: []grpc.StreamServerInterceptor{b.calls.checkStreamEarly, m.stream, b.calls.stream, streamUntilRevoked, streamUntilExpired, b.unread.stream, p.drainer.stream},
	}
}

// register adds the services that gRPC and HTTP clients can call.
func (p *Proxy) register(s grpc.ServiceRegistrar) {
	p.forward.Register(guardedRegistrar{s, p.bounds.calls})
	healthv1.RegisterHealthServer(s, p.health)
}
