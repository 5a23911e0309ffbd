package proxy

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	reflectionv1 "google.golang.org/grpc/reflection/grpc_reflection_v1"
	reflectionv1alpha "google.golang.org/grpc/reflection/grpc_reflection_v1alpha"

	"github.com/logd-io/logd/internal/base/net/netlimit"
	"github.com/logd-io/logd/internal/base/observe/series"
	"github.com/logd-io/logd/internal/process/telemetry"
	"github.com/logd-io/logd/internal/proxy/calls/relay"
	"github.com/logd-io/logd/internal/proxy/protocols/forward"
	"github.com/logd-io/logd/internal/proxy/routing/route"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// metrics counts the calls of clients. Labels are bounded: methods that are not the proxy's own are "other",
// there are 17 codes, and there are at most maxUpstreams upstreams.
type metrics struct {
	calls       *prometheus.CounterVec   // by method, code and upstream
	seconds     *prometheus.HistogramVec // by method, code and upstream; unary calls only
	open        *prometheus.GaugeVec     // by method; streams only
	methods     map[string]string        // full name to label; never changed
	grpc        *telemetry.Calls
	series      callSeries
	access      *telemetry.AccessLog
	principalOf func(context.Context) (string, error)

	rateLimited      *prometheus.CounterVec // by method and upstream
	refusedCalls     *prometheus.CounterVec // by limit: all, client, memory
	refusedConns     *prometheus.CounterVec // by limit: all, client, unknown, unread, stalled
	failedHandshakes prometheus.Counter
	unreadEnded      prometheus.Counter
}

// knownServices returns the services that the listener knows. Methods with the same name share one value of the
// label method, so that alerts cover topics too.
func knownServices() []grpc.ServiceDesc {
	return []grpc.ServiceDesc{
		logv1.Log_ServiceDesc, logv1.Topics_ServiceDesc, logv1.Jobs_ServiceDesc, logv1.Keys_ServiceDesc, logv1.Groups_ServiceDesc, logv1.Transactions_ServiceDesc,
		healthv1.Health_ServiceDesc,
		reflectionv1.ServerReflection_ServiceDesc, reflectionv1alpha.ServerReflection_ServiceDesc,
	}
}

func newMetrics(reg prometheus.Registerer, access *telemetry.AccessLog, principalOf func(context.Context) (string, error), holder *route.Holder) (*metrics, error) {
	m := &metrics{
		access: access, principalOf: principalOf,
		calls: prometheus.NewCounterVec(prometheus.CounterOpts{
			Namespace: "logproxy", Name: "requests_total", Help: "Finished client calls, by the node that served them, or \"none\".",
		}, []string{"method", "code", "upstream"}),
		seconds: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Namespace: "logproxy", Name: "request_duration_seconds", Help: "Duration of clients' unary calls, by the node that served them.",
			Buckets: []float64{.0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10},
		}, []string{"method", "code", "upstream"}),
		open: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Namespace: "logproxy", Name: "streams", Help: "Open client streams.",
		}, []string{"method"}),
		methods: map[string]string{},
		rateLimited: prometheus.NewCounterVec(prometheus.CounterOpts{
			Namespace: "logproxy", Name: "requests_past_rate_total",
			Help: "Client calls refused at a principal's rate limit, by the node that refused; \"none\" for this proxy.",
		}, []string{"method", "upstream"}),
		refusedCalls: prometheus.NewCounterVec(prometheus.CounterOpts{
			Namespace: "logproxy", Name: "calls_refused_total",
			Help: "Calls refused at a limit: all, client or memory.",
		}, []string{"limit"}),
		refusedConns: prometheus.NewCounterVec(prometheus.CounterOpts{
			Namespace: "logproxy", Name: "connections_refused_total",
			Help: "Connections closed at a limit: all, client, unknown (silent connections), unread (streams) or stalled (the client neither reads nor responds).",
		}, []string{"limit"}),
		failedHandshakes: prometheus.NewCounter(prometheus.CounterOpts{
			Namespace: "logproxy", Name: "handshakes_failed_total",
			Help: "Handshakes that failed: no valid certificate, a wrong protocol or a timeout.",
		}),
		unreadEnded: prometheus.NewCounter(prometheus.CounterOpts{
			Namespace: "logproxy", Name: "unread_streams_ended_total",
			Help: "Unread streams ended at max_unread.",
		}),
	}
	for _, l := range []string{"all", "client", "memory"} {
		m.refusedCalls.WithLabelValues(l)
	}
	for _, l := range []string{"all", "client", "unknown", "unread", "stalled"} {
		m.refusedConns.WithLabelValues(l)
	}
	m.series.init(m.calls, m.seconds, m.rateLimited, holder)
	var err error
	m.grpc, err = telemetry.ServerCalls(reg, knownServices()...)
	if err != nil {
		return nil, err
	}
	for _, d := range knownServices() {
		for _, x := range d.Methods {
			m.methods["/"+d.ServiceName+"/"+x.MethodName] = x.MethodName
		}
		for _, x := range d.Streams {
			m.methods["/"+d.ServiceName+"/"+x.StreamName] = x.StreamName
		}
	}
	for _, l := range m.methods {
		m.rateLimited.WithLabelValues(l, labelNone)
	}
	if err := series.Register(reg, m.calls, m.seconds, m.open, m.rateLimited, m.refusedCalls, m.refusedConns, m.failedHandshakes, m.unreadEnded); err != nil {
		return nil, err
	}
	return m, nil
}

// registerGauges registers gauges for the open connections and calls, their limits, and the unread streams.
func (m *metrics) registerGauges(reg prometheus.Registerer, b *bounds) error {
	for _, g := range []struct {
		name, help string
		read       func() int
	}{
		{"connections", "Open client connections.", b.conns.Open},
		{"connections_limit", "Limit of open client connections.", b.conns.Limit},
		{"connections_unknown", "Open connections whose client has sent nothing, or no valid token, yet.", b.unidentified.Len},
		{"calls", "Open client calls, including streams.", b.calls.gate.Open},
		{"calls_limit", "Limit of open client calls.", b.calls.gate.Limit},
		{"unread_streams", "Streams whose clients are not reading.", func() int { return int(b.unread.stuck.Load()) }},
	} {
		c := prometheus.NewGaugeFunc(prometheus.GaugeOpts{Namespace: "logproxy", Name: g.name, Help: g.help},
			func() float64 { return float64(g.read()) })
		if err := series.Register(reg, c); err != nil {
			return err
		}
	}
	return nil
}

func (m *metrics) countRefusedConn(full *netlimit.FullError) {
	if full.Client != "" {
		m.refusedConns.WithLabelValues("client").Inc()
	} else {
		m.refusedConns.WithLabelValues("all").Inc()
	}
}

func (m *metrics) label(method string) string {
	if l, ok := m.methods[method]; ok {
		return l
	}
	// A client can invent method names, and each would add series.
	return labelOther
}

func (m *metrics) unary(ctx context.Context, req any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	g := m.grpc.Of(info.FullMethod)
	begin := time.Now()
	g.BeginUnary()
	resp, err := handler(ctx, req)
	code := telemetry.CodeOf(err)
	took := time.Since(begin)
	servedBy := ""
	if s, ok := req.(relay.NodeReporter); ok {
		servedBy = s.ServedBy()
	}
	l := m.label(info.FullMethod)
	s := m.series.of(l, true, code, servedBy)
	s.count(err)
	if forward.CanWait(req) {
		// The client chooses how long it waits, so the duration would distort the latencies.
		g.EndLongPoll(code)
	} else {
		g.EndUnary(code, took)
		s.seconds.Observe(took.Seconds())
	}
	if m.access.IsEnabled() {
		m.logAccess(ctx, l, code, took, servedBy)
	}
	return resp, err
}

func (m *metrics) stream(srv any, ss grpc.ServerStream, info *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
	l := m.label(info.FullMethod)
	m.open.WithLabelValues(l).Inc()
	defer m.open.WithLabelValues(l).Dec()
	g := m.grpc.Of(info.FullMethod)
	begin := time.Now()
	g.Begin()
	ss, served := relay.WatchServed(g.Stream(ss))
	err := handler(srv, ss)
	code := telemetry.CodeOf(err)
	took := time.Since(begin)
	servedBy := served.ServedBy()
	g.End(code, took)
	m.series.of(l, false, code, servedBy).count(err)
	if m.access.IsEnabled() {
		m.logAccess(ss.Context(), l, code, took, servedBy)
	}
	return err
}

func (m *metrics) logAccess(ctx context.Context, method string, code codes.Code, took time.Duration, servedBy string) {
	principal, _ := m.principalOf(ctx) // empty if the call was refused for lack of an identity
	m.access.Log(telemetry.Call{Method: method, Code: code, Took: took, Principal: principal, Upstream: servedBy})
}
