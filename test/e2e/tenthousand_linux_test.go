package e2e_test

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/net/http2"
	"google.golang.org/grpc"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/tlsconf"
	"github.com/logd-io/logd/test/harness"
)

// logUsage logs and returns the proxy's use of resources.
func (w *world) logUsage(when string) (goroutines, files, resident float64) {
	w.t.Helper()
	goroutines, files = w.gauge(w.proxy.Admin, "go_goroutines"), w.gauge(w.proxy.Admin, "process_open_fds")
	resident = w.gauge(w.proxy.Admin, "process_resident_memory_bytes")
	w.t.Logf("%s: %.0f connections, %.0f calls, %.0f goroutines, %.0f files, %.0f MiB resident, %.0f MiB on the heap", when,
		w.gauge(w.proxy.Admin, "logproxy_connections"), w.gauge(w.proxy.Admin, "logproxy_calls"), goroutines, files,
		resident/(1<<20), w.gauge(w.proxy.Admin, "go_memstats_heap_alloc_bytes")/(1<<20))
	return goroutines, files, resident
}

// dialIdle opens a connection and exchanges the HTTP/2 prefaces. The caller has to answer pings until it closes the
// connection.
func dialIdle(ctx context.Context, addr string) (net.Conn, error) {
	c, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	return c, exchangePrefaces(c)
}

// exchangePrefaces sends the client's preface and reads the server's. It closes the connection on an error.
func exchangePrefaces(c net.Conn) error {
	hello := append([]byte(http2.ClientPreface), 0, 0, 0, byte(http2.FrameSettings), 0, 0, 0, 0, 0)
	_, err := c.Write(hello)
	if err == nil {
		err = ackFrame(c) // the server's first frame shows that it has accepted the connection
	}
	if err != nil {
		_ = c.Close()
	}
	return err
}

// ackFrame reads one HTTP/2 frame, and acknowledges it if it is a PING or SETTINGS frame that needs an ACK.
func ackFrame(c net.Conn) error {
	var head [9]byte
	if _, err := io.ReadFull(c, head[:]); err != nil {
		return err
	}
	body := make([]byte, int(head[0])<<16|int(binary.BigEndian.Uint16(head[1:])))
	if _, err := io.ReadFull(c, body); err != nil {
		return err
	}
	kind := http2.FrameType(head[3])
	if kind != http2.FramePing && kind != http2.FrameSettings || head[4] != 0 {
		return nil
	}
	if kind == http2.FrameSettings {
		body = nil
	}
	head[2], head[4] = byte(len(body)), 1
	_, err := c.Write(append(head[:], body...))
	return err
}

// The proxy gets ten thousand idle connections, two thousand silent ones, ten thousand streams, and a client that
// wants ten thousand streams on one connection. Working clients notice nothing, even if the leader is killed. When
// the extra clients have left, the proxy holds no resources for them.
func TestSystemTenThousand(t *testing.T) {
	suite.Join(t, "system")
	// Not parallel: it saturates the CPU.
	if !inOwnNetwork(t) { // the test needs most of a process's file descriptors, and most local ports
		return
	}
	require.NoError(t, harness.IP("link set lo up"))
	const many = 10_000
	w := prepare(t, nil, func(o *harness.Options) {
		o.ProxyConfig = "limits {\n max_calls = 11000\n}\nproduce {\n hold_timeout = \"60s\"\n}\n"
	})
	// Start the proxy with the soft limit on open files that most shells have. The proxy raises it to the hard limit,
	// and allows half of that for connections.
	w.proxy.Args = append([]string{"-c", `ulimit -S -n 1024 && exec "$0" "$@"`, w.proxy.Path}, w.proxy.Args...)
	w.proxy.Path = "/bin/sh"
	w.up()
	tr := w.load()
	tr.more(200)
	goroutines, files, _ := w.logUsage("at the start")
	idleConns := min(many, int(w.gauge(w.proxy.Admin, "logproxy_connections_limit"))-50)
	if idleConns < many {
		t.Logf("the hard limit of open files leaves room for %d connections, not %d", idleConns, many)
	}

	var mu sync.Mutex
	var held []net.Conn
	var answering, dialing sync.WaitGroup
	for range 50 {
		dialing.Go(func() {
			for range idleConns / 50 {
				c, err := dialIdle(w.ctx, w.proxy.Addr)
				if err != nil {
					t.Error(err)
					return
				}
				answering.Go(func() {
					for ackFrame(c) == nil {
					}
				})
				mu.Lock()
				held = append(held, c)
				mu.Unlock()
			}
		})
	}
	dialing.Wait()
	w.until("all connections are open", func() error {
		if n := w.gauge(w.proxy.Admin, "logproxy_connections"); n < float64(idleConns/50*50) {
			return fmt.Errorf("%.0f connections", n)
		}
		return nil
	})
	_, open, resident := w.logUsage(fmt.Sprintf("with %d idle connections", idleConns))
	require.Less(t, open, float64(idleConns+200))
	if !testutil.Race {
		require.Less(t, resident, float64(idleConns*64<<10+200<<20), "64 KiB per connection")
	}
	tr.more(500)

	var silent []net.Conn
	for range 2000 {
		c, err := new(net.Dialer).DialContext(w.ctx, "tcp", w.proxy.Addr)
		require.NoError(t, err)
		silent = append(silent, c)
	}
	require.LessOrEqual(t, w.gauge(w.proxy.Admin, "logproxy_connections_unknown"), 1024.0)
	w.logUsage("with 2,000 additional silent connections")
	tr.more(500)
	for _, c := range append(silent, held...) {
		_ = c.Close()
	}
	answering.Wait()
	tr.halt()

	// Open ten thousand tails through ten connections, then kill the leader.
	next := w.nextOffset("client")
	reached := make(chan error, many)
	var conns []*grpc.ClientConn
	ctx, cancel := context.WithCancel(w.ctx)
	defer cancel()
	for range 10 {
		conn := w.naive()
		conns = append(conns, conn)
		for range many / 10 {
			go func() { // ends with ctx; the test collects every result below
				reached <- harness.Tail(ctx, conn, next, func(*logv1.Record) bool { return false })
			}()
		}
	}
	w.until("all streams are open", func() error {
		if n := w.gauge(w.proxy.Admin, "logproxy_calls"); n < many {
			return fmt.Errorf("%.0f calls", n)
		}
		return nil
	})
	w.logUsage("with 10,000 tails")
	// One client tries to open another ten thousand tails on a single connection.
	greedy := w.naive()
	var greedyTails sync.WaitGroup
	greedyCtx, stopGreedy := context.WithCancel(ctx)
	for range many {
		greedyTails.Go(func() { _ = harness.Tail(greedyCtx, greedy, next+1000, func(*logv1.Record) bool { return true }) })
	}
	w.until("the greedy client has opened nearly as many streams as the limits allow", func() error {
		if n := w.gauge(w.proxy.Admin, "logproxy_calls"); n < many+900 {
			return fmt.Errorf("%.0f calls", n)
		}
		return nil
	})
	require.LessOrEqual(t, w.gauge(w.proxy.Admin, "logproxy_calls"), 11_000.0)
	w.logUsage("with a client that requests 10,000 more tails on one connection")
	stopGreedy()
	greedyTails.Wait()
	w.until("the greedy client's calls have ended", func() error {
		if n := w.gauge(w.proxy.Admin, "logproxy_calls"); n > many+100 {
			return fmt.Errorf("%.0f calls", n)
		}
		return nil
	})

	leader := w.leader()
	require.NoError(t, leader.Kill())
	begun := time.Now()
	_, err := logv1.NewLogClient(w.naive()).Produce(w.ctx, &logv1.ProduceRequest{Record: &logv1.Record{Value: harness.Value(tr.Produced(), nil)}})
	require.NoError(t, err)
	t.Logf("%s until a produce was acknowledged, the leader killed under 10,000 tails", time.Since(begun).Round(time.Millisecond))
	for range many {
		require.NoError(t, <-reached)
	}
	t.Logf("%s until all tails had the record", time.Since(begun).Round(time.Millisecond))
	for _, conn := range conns {
		require.NoError(t, conn.Close())
	}
	require.NoError(t, greedy.Close())
	require.NoError(t, leader.Process.Start())
	require.NoError(t, w.NodeReady(w.ctx, leader))
	w.until("the clients' resources are released", func() error {
		g, f := w.gauge(w.proxy.Admin, "go_goroutines"), w.gauge(w.proxy.Admin, "process_open_fds")
		if g > goroutines+50 || f > files+10 {
			return fmt.Errorf("%.0f goroutines and %.0f files, %.0f and %.0f before", g, f, goroutines, files)
		}
		return nil
	})
	w.logUsage("after the clients have left")
	require.NoError(t, tr.Err())
	require.Zero(t, tr.Failed())
}

// The leader itself gets ten thousand idle connections of clients, ten thousand silent ones, and ten thousand
// that never finish their handshake. It keeps as many as it has room for, other callers still get in, and the
// cluster is not affected.
func TestSystemTenThousandAtANode(t *testing.T) {
	suite.Join(t, "system")
	// Not parallel: the handshakes saturate the CPU. With only a share of it, the leader accepts its followers' probes
	// too late, and transfers leadership (I26 of replica).
	if !inOwnNetwork(t) { // the test needs most of a process's file descriptors, and most local ports
		return
	}
	require.NoError(t, harness.IP("link set lo up"))
	const many = 10_000
	w := startStable(t)
	tr := w.load()
	tr.more(200)
	n := w.leader()
	term := w.stats(n).GetTerm()
	gauge := func(name string) float64 { return w.gauge(n.Admin, name) }
	logUsage := func(when string) (files, resident float64) {
		files, resident = gauge("process_open_fds"), gauge("process_resident_memory_bytes")
		t.Logf("%s: %.0f connections of clients, %.0f unknown, %.0f goroutines, %.0f files, %.0f MiB resident", when,
			gauge(`logd_connections{role="client"}`), gauge("logd_connections_unknown"), gauge("go_goroutines"), files, resident/(1<<20))
		return files, resident
	}
	before, _ := logUsage("at the start")

	require.NoError(t, w.AddCert(tlsconf.RoleClient, "other"))
	var confs []*tls.Config // two clients, since each may use only half of the connection limit
	for _, name := range []string{"client", "other"} {
		conf, err := w.TLS(name, n, tlsconf.ALPNgRPC)
		require.NoError(t, err)
		confs = append(confs, conf)
	}
	connLimit := int(gauge(`logd_connections_limit{role="client"}`))
	var mu sync.Mutex
	var held []net.Conn
	refused := 0
	var answering, dialing sync.WaitGroup
	for i := range 50 {
		conf := confs[i%len(confs)]
		dialing.Go(func() {
			for range many / 50 {
				plain, err := new(net.Dialer).DialContext(w.ctx, "tcp", n.RPC)
				if err != nil {
					t.Error(err)
					return
				}
				c := tls.Client(plain, conf)
				if exchangePrefaces(c) != nil {
					mu.Lock()
					refused++ // the node refuses at once instead of letting the client wait
					mu.Unlock()
					continue
				}
				answering.Go(func() {
					for ackFrame(c) == nil {
					}
				})
				mu.Lock()
				held = append(held, c)
				mu.Unlock()
			}
		})
	}
	dialing.Wait()
	_, resident := logUsage(fmt.Sprintf("after %d connection attempts, limit %d, refused %d", many, connLimit, refused))
	require.LessOrEqual(t, gauge(`logd_connections{role="client"}`), float64(connLimit))
	require.Equal(t, many, len(held)+refused)
	require.GreaterOrEqual(t, len(held), min(many, connLimit)-100)
	if !testutil.Race {
		require.Less(t, resident, float64(len(held)*96<<10+300<<20), "96 KiB per connection")
	}
	tr.more(500)
	// Operators and proxies have reserved connections.
	require.Equal(t, term, w.stats(n).GetTerm())

	for what, payload := range map[string][]byte{
		"send nothing":      nil,
		"begin a handshake": {22, 3, 1, 1, 0}, // the header of a TLS record whose 256 bytes never arrive
	} {
		var silent []net.Conn
		for range many {
			c, err := new(net.Dialer).DialContext(w.ctx, "tcp", n.RPC)
			if err != nil {
				break // the node's accept queue is full, which counts as a refusal
			}
			_, _ = c.Write(payload) // it may be closed already
			silent = append(silent, c)
		}
		files, _ := logUsage(fmt.Sprintf("with %d more connections that %s", len(silent), what))
		require.LessOrEqual(t, gauge("logd_connections_unknown"), 1024.0)
		require.Less(t, files, before+float64(len(held))+1300)
		tr.more(500)
		require.Equal(t, term, w.stats(n).GetTerm(), "no node stood for election")
		for _, c := range silent {
			_ = c.Close()
		}
	}
	for _, c := range held {
		_ = c.Close()
	}
	answering.Wait()
	w.until("the clients' resources are released", func() error {
		if f := gauge("process_open_fds"); f > before+20 {
			return fmt.Errorf("%.0f files, %.0f before", f, before)
		}
		return nil
	})
	logUsage("after the clients have left")
	tr.halt()
	require.NoError(t, tr.Err())
	require.Zero(t, tr.Failed())
}
