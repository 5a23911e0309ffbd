package forwardtest

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/test/bufconn"

	"github.com/logd-io/logd/internal/base/limits/membudget"
	"github.com/logd-io/logd/internal/base/rpc/rpcserver"
	"github.com/logd-io/logd/internal/base/rpc/rpcserver/rpcservertest"
	"github.com/logd-io/logd/internal/base/rpc/services"
	"github.com/logd-io/logd/internal/proxy/calls/relay"
	"github.com/logd-io/logd/internal/proxy/protocols/forward"
	"github.com/logd-io/logd/internal/testutil"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// Hints records the hints of the data path.
type Hints struct {
	mu     sync.Mutex
	leads  []string
	failed []string
}

// NotLeader makes Hints a relay.Hints.
func (h *Hints) NotLeader(from, leader, addr string, term uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.leads = append(h.leads, fmt.Sprintf("%s→%s@%s/%d", from, leader, addr, term))
}

// Failed makes Hints a relay.Hints.
func (h *Hints) Failed(id string, _ error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.failed = append(h.failed, id)
}

// All returns the leaders that nodes named, as "from→leader@address/term", and the nodes that failed.
func (h *Hints) All() (leads, failed []string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.leads), slices.Clone(h.failed)
}

// Proxy is a Forwarder behind a gRPC server, and a client of it.
type Proxy struct {
	logv1.LogClient
	Topics    logv1.TopicsClient
	Forwarder *forward.Forwarder
	Hints     *Hints
	Registry  *prometheus.Registry
	Stop      func()
	Conn      *grpc.ClientConn                          // the connection of LogClient and Topics
	Dial      func(...grpc.DialOption) *grpc.ClientConn // opens another connection
}

// NewProxy returns a proxy in front of c. edit may change the default settings, or be nil. The proxy stops
// with the test.
func NewProxy(t testing.TB, c *Cluster, edit func(*forward.Config)) *Proxy {
	p := &Proxy{Hints: &Hints{}, Registry: prometheus.NewRegistry()}
	cfg := forward.Config{
		Relay: relay.Config{Tables: &c.Holder, Hints: p.Hints, Registerer: p.Registry},
		Self:  "proxy-0", Addr: func() string { return "127.0.0.1:8410" },
	}
	if edit != nil {
		edit(&cfg)
	}
	fwd, err := forward.New(cfg)
	require.NoError(t, err)
	p.Forwarder = fwd
	lis := bufconn.Listen(pipeBytes)
	server := serverConfig(fwd)
	if account := cfg.Relay.Account; account != nil {
		server.Account = func(credentials.AuthInfo) *membudget.Account { return account("") }
	}
	_, stopServer := rpcservertest.Serve(t, server, &addressedListener{Listener: lis})
	var conns []*grpc.ClientConn
	p.Dial = func(opts ...grpc.DialOption) *grpc.ClientConn {
		conn, err := grpc.NewClient("passthrough:///proxy", append(opts, grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return lis.DialContext(ctx) }))...)
		require.NoError(t, err)
		conns = append(conns, conn)
		return conn
	}
	p.Conn = p.Dial()
	p.LogClient = logv1.NewLogClient(p.Conn)
	p.Topics = logv1.NewTopicsClient(p.Conn)
	p.Stop = sync.OnceFunc(func() {
		for _, conn := range conns {
			_ = conn.Close()
		}
		stopServer()
		require.NoError(t, fwd.Close())
	})
	t.Cleanup(p.Stop)
	return p
}

// WithBudget returns an edit for NewProxy that makes all clients share b.
func WithBudget(b *membudget.Budget) func(*forward.Config) {
	return func(cfg *forward.Config) { cfg.Relay.Account = func(string) *membudget.Account { return b.For("") } }
}

// serverConfig returns the configuration of a server with the services of fwd.
func serverConfig(fwd *forward.Forwarder) rpcserver.Config {
	table := services.New(services.Config{Codec: relay.Codec()})
	fwd.Register(table)
	return rpcservertest.Config(table)
}

// pipeBytes is the buffer of a connection in each direction. It is small because tests open hundreds.
const pipeBytes = 64 << 10

// addressedListener gives each connection an address of its own, which bufconn does not.
type addressedListener struct {
	net.Listener
	n int
}

func (l *addressedListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	l.n++
	return addressedConn{conn, &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: l.n}}, nil
}

type addressedConn struct {
	net.Conn
	addr *net.TCPAddr
}

func (c addressedConn) RemoteAddr() net.Addr { return c.addr }

// NewClient returns a client of p with a connection of its own.
func (p *Proxy) NewClient() logv1.LogClient { return logv1.NewLogClient(p.Dial()) }

// Metric returns the value of the counter or gauge logproxy_forward_<name>, or -1.
func (p *Proxy) Metric(name string) float64 {
	series, err := testutil.FindSeries(p.Registry, "logproxy_forward_"+name)
	if err != nil {
		return -1
	}
	return series[0].GetCounter().GetValue() + series[0].GetGauge().GetValue()
}

// AwaitMetric waits until Metric returns want for that name.
func (p *Proxy) AwaitMetric(t testing.TB, name string, want float64) {
	t.Helper()
	require.Eventually(t, func() bool { return p.Metric(name) == want }, 20*time.Second, time.Millisecond, name)
}

// Context returns a context that ends after d or with the test, and sends the metadata kv.
func Context(t testing.TB, d time.Duration, kv ...string) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), d)
	t.Cleanup(cancel)
	return metadata.AppendToOutgoingContext(ctx, kv...)
}

// PrincipalFromMetadata is a relay.Config.Principal that reads the metadata "test-principal". Every call must send it.
func PrincipalFromMetadata(ctx context.Context) (string, error) {
	return metadata.ValueFromIncomingContext(ctx, "test-principal")[0], nil
}

// Run runs a subtest in virtual time, so that a busy machine causes no timeouts.
func Run(t *testing.T, name string, test func(*testing.T)) {
	t.Run(name, func(t *testing.T) { testutil.Bubble(t, test) })
}

// Request returns the request to produce a record with value v.
func Request(v string) *logv1.ProduceRequest {
	return &logv1.ProduceRequest{Record: &logv1.Record{Value: []byte(v)}}
}

// RequireReason ends the test if err does not have the expected reason.
func RequireReason(t testing.TB, want apierr.Reason, err error) {
	t.Helper()
	require.Error(t, err)
	require.Equal(t, want, apierr.ReasonOf(err), "%v", err)
}

// Expect reads n records of a stream, and ends the test unless they are the records that Fill wrote, in order from the
// given offset.
func Expect(t *testing.T, s grpc.ServerStreamingClient[logv1.ConsumeResponse], from, n int) {
	t.Helper()
	expect(t, s, from, n, func(offset int) []byte { return []byte("v" + strconv.Itoa(offset)) })
}

// ExpectBig is Expect for the records that FillBig wrote.
func ExpectBig(t *testing.T, s grpc.ServerStreamingClient[logv1.ConsumeResponse], from, n, size int) {
	t.Helper()
	expect(t, s, from, n, func(offset int) []byte { return BigValue(uint64(offset), size) })
}

func expect(t *testing.T, s grpc.ServerStreamingClient[logv1.ConsumeResponse], from, n int, valueAt func(offset int) []byte) {
	t.Helper()
	for i := from; i < from+n; i++ {
		resp, err := s.Recv()
		require.NoError(t, err)
		require.EqualValues(t, i, resp.Record.Offset)
		require.True(t, bytes.Equal(valueAt(i), resp.Record.Value), "offset %d has the value %.40q", i, resp.Record.Value)
	}
}

// ProduceAsync produces v, and returns the channel that gets the error or nil.
func ProduceAsync(t *testing.T, p *Proxy, v string) <-chan error {
	got := make(chan error, 1)
	ctx := Context(t, 30*time.Second)
	go func() { _, err := p.Produce(ctx, Request(v)); got <- err }()
	return got
}
