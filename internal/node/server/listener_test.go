package server_test

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"io"
	"net"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"golang.org/x/net/http2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/logd-io/logd/internal/base/net/netlimit"
	"github.com/logd-io/logd/internal/node/server"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/tlstest"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// requireServing checks that the server still serves a well-behaved client. The first attempt must succeed, unless the
// caller passes the option waitForReady().
func (r *rig) requireServing(opts ...grpc.CallOption) {
	r.t.Helper()
	_, err := r.client().Produce(ctxOf(r.t), &logv1.ProduceRequest{}, opts...)
	require.NoError(r.t, err)
}

// waitForReady makes a call retry its connection. It is for tests that allow a handshake 200 ms, which a busy machine
// may miss.
func waitForReady() grpc.CallOption { return grpc.WaitForReady(true) }

// dialAndHandshake returns a connection whose handshake finished in time. That may take a few attempts on a busy
// machine.
func (r *rig) dialAndHandshake(conf *tls.Config) (conn *tls.Conn) {
	r.t.Helper()
	testutil.Eventually(r.t, testTimeout, func() (err error) {
		conn, err = tls.Dial("tcp", r.addr, conf)
		return err
	})
	return conn
}

func TestDispatchByALPN(t *testing.T) {
	r := start(t, func(c *server.Config) { c.HandshakeTimeout = 200 * time.Millisecond })
	src := r.ca.Source(t, tlsconf.RoleStorage, "n2")

	var conn *tls.Conn
	var got raftConn
	received := make(chan string, 1)
	// A client's handshake ends first, so the server's may still run out of time.
	testutil.Eventually(t, testTimeout, func() error {
		conn = r.dialAndHandshake(src.Client(tlsconf.ALPNRaft, tlsconf.RoleStorage, "n1"))
		go func() {
			text, _ := io.ReadAll(io.LimitReader(conn, 4))
			received <- string(text)
		}()
		select {
		case got = <-r.raft:
			return nil
		case <-received:
			return errors.Join(errors.New("the server has closed the connection"), conn.Close())
		}
	})
	defer func() { require.NoError(t, conn.Close()) }()
	defer func() { require.NoError(t, got.Close()) }()
	require.Equal(t, "n2", got.name)
	// The connection that Raft gets is intact, and the handshake's deadline no longer applies to it.
	time.AfterFunc(400*time.Millisecond, func() { _, _ = conn.Write([]byte("raft")) })
	buf := make([]byte, 4)
	_, err := got.Read(buf)
	require.NoError(t, err)
	require.Equal(t, "raft", string(buf))
	// Closing the server does not affect it either, because the server has handed it over.
	r.requireServing(waitForReady())
	r.stop()
	_, err = got.Write([]byte("back"))
	require.NoError(t, err)
	require.Equal(t, "back", <-received)
}

// After the handshake has returned, gRPC clears the deadline of the connection that it accepted. That must not undo a
// deadline that Raft has set by then.
func TestDispatchedConnectionKeepsItsDeadline(t *testing.T) {
	ended := make(chan error, 1)
	r := start(t, func(c *server.Config) {
		c.RaftConn = func(conn net.Conn, _ string) {
			_ = conn.SetReadDeadline(time.Now().Add(100 * time.Millisecond))
			go func() {
				_, err := conn.Read(make([]byte, 1))
				_ = conn.Close()
				ended <- err
			}()
		}
	})
	src := r.ca.Source(t, tlsconf.RoleStorage, "n2")
	conn, err := tls.Dial("tcp", r.addr, src.Client(tlsconf.ALPNRaft, tlsconf.RoleStorage, "n1"))
	require.NoError(t, err)
	defer func() { _ = conn.Close() }()
	select {
	case err := <-ended:
		require.True(t, isTimeout(err), "%v", err)
	case <-ctxOf(t).Done():
		_ = conn.Close()
		t.Fatal("the deadline was lost")
	}
}

func TestBadHandshakesAreRefused(t *testing.T) {
	r := start(t, func(c *server.Config) { c.HandshakeTimeout = 5 * time.Second })
	otherCA := tlstest.NewCA(t, "test")
	client := r.ca.Source(t, tlsconf.RoleClient, "app")
	base := func(role tlsconf.Role, name, alpn string) *tls.Config {
		return r.ca.Source(t, role, name).Client(alpn, tlsconf.RoleStorage, "n1")
	}
	expired := r.ca.Sign(t, &x509.Certificate{
		Subject: pkix.Name{CommonName: "late"}, NotBefore: time.Now().Add(-2 * time.Hour), NotAfter: time.Now().Add(-time.Hour),
	})
	for name, conf := range map[string]func() *tls.Config{
		"no ALPN": func() *tls.Config { return base(tlsconf.RoleClient, "app", "") },
		"an unsupported protocol": func() *tls.Config {
			c := base(tlsconf.RoleClient, "app", "")
			c.NextProtos = []string{"http/1.1"}
			return c
		},
		"raft as client": func() *tls.Config { return base(tlsconf.RoleClient, "app", tlsconf.ALPNRaft) },
		"raft as proxy":  func() *tls.Config { return base(tlsconf.RoleProxy, "p1", tlsconf.ALPNRaft) },
		"raft as admin":  func() *tls.Config { return base(tlsconf.RoleAdmin, "root", tlsconf.ALPNRaft) },
		"another CA": func() *tls.Config {
			c := otherCA.Source(t, tlsconf.RoleClient, "app").Client("h2", "", "")
			c.VerifyConnection = nil
			return c
		},
		"no certificate": func() *tls.Config {
			c := client.Client("h2", tlsconf.RoleStorage, "n1")
			c.GetClientCertificate = nil
			return c
		},
		"TLS 1.2": func() *tls.Config {
			c := base(tlsconf.RoleClient, "app", "h2")
			c.MinVersion, c.MaxVersion = tls.VersionTLS12, tls.VersionTLS12
			return c
		},
		"an expired certificate": func() *tls.Config {
			c := base(tlsconf.RoleClient, "app", "h2")
			p := tlstest.KeyPair(t, expired)
			c.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &p, nil }
			return c
		},
	} {
		t.Run(name, func(t *testing.T) {
			conn, err := tls.Dial("tcp", r.addr, conf())
			if err == nil { // in TLS 1.3, the client finishes before the server has checked its certificate
				_, err = drainConn(conn)
				require.NoError(t, conn.Close())
				if err == nil {
					return // the server closed the connection, which is a refusal too
				}
			}
			require.Error(t, err)
			require.False(t, isTimeout(err), "the connection was kept")
			require.Empty(t, r.raft)
		})
	}
	r.requireServing()
}

func isTimeout(err error) bool {
	var ne net.Error
	return errors.As(err, &ne) && ne.Timeout()
}

func TestGarbageAndSilenceBeforeTheHandshake(t *testing.T) {
	r := start(t, func(c *server.Config) { c.HandshakeTimeout = 200 * time.Millisecond })
	for name, first := range map[string][]byte{
		"nothing":            nil,
		"half a TLS record":  {0x16, 0x03, 0x01, 0x02, 0x00, 0x01},
		"HTTP":               []byte("GET / HTTP/1.1\r\nHost: x\r\n\r\n"),
		"plaintext HTTP/2":   []byte(http2.ClientPreface),
		"zeros":              make([]byte, 4096),
		"book's first byte":  {1},
		"huge record length": {0x16, 0x03, 0x03, 0xff, 0xff, 0x01, 0x02},
	} {
		t.Run(name, func(t *testing.T) {
			conn, err := net.Dial("tcp", r.addr)
			require.NoError(t, err)
			defer func() { require.NoError(t, conn.Close()) }()
			_, _ = conn.Write(first) // the server may have closed it already
			_, err = drainConn(conn) // until the server has closed it
			require.False(t, isTimeout(err), "the server kept a connection without a handshake")
		})
	}
	r.requireServing(waitForReady())
}

func TestGarbageAfterTheHandshake(t *testing.T) {
	r := start(t, func(c *server.Config) { c.HandshakeTimeout = 200 * time.Millisecond })
	src := r.ca.Source(t, tlsconf.RoleClient, "app")
	for name, first := range map[string][]byte{
		"nothing":                nil,
		"not the preface":        []byte("PUT * HTTP/2.0\r\n\r\nSM\r\n\r\nxxxx"),
		"preface, then junk":     append([]byte(http2.ClientPreface), "this is no frame at all, nor another"...),
		"preface, no settings":   append([]byte(http2.ClientPreface), 0, 0, 4, 1, 5, 0, 0, 0, 1, 1, 2, 3, 4),
		"preface, a giant frame": append([]byte(http2.ClientPreface), 0xff, 0xff, 0xff, 4, 0, 0, 0, 0, 0),
		"preface, then silence":  []byte(http2.ClientPreface),
	} {
		t.Run(name, func(t *testing.T) {
			conn := r.dialAndHandshake(src.Client("h2", tlsconf.RoleStorage, "n1"))
			defer func() { _ = conn.Close() }()
			_, _ = conn.Write(first) // the server may have closed it already
			_, err := drainConn(conn)
			require.False(t, isTimeout(err), "the server kept a connection that speaks no HTTP/2")
		})
	}
	r.requireServing(waitForReady())
}

func TestCloseDoesNotWaitForSlowHandshakes(t *testing.T) {
	r := start(t, func(c *server.Config) { c.HandshakeTimeout = time.Hour })
	conn, err := net.Dial("tcp", r.addr)
	require.NoError(t, err)
	defer func() { _ = conn.Close() }()
	_, err = conn.Write([]byte{0x16, 0x03})
	require.NoError(t, err)
	r.requireServing() // this client is accepted after conn, so conn is in its handshake or about to be
	r.stop()           // would hang for an hour if it waited for the handshake
	_, _ = drainConn(conn)
}

func TestUnknownMethod(t *testing.T) {
	r := start(t)
	cc := r.dial(tlsconf.RoleAdmin, "root")
	for _, method := range []string{"/log.v1.Log/Nope", "/log.v2.Log/Produce", "/x/y", "nonsense"} {
		err := cc.Invoke(ctxOf(t), method, &logv1.ProduceRequest{}, &logv1.ProduceResponse{})
		require.Equal(t, codes.Unimplemented, status.Code(err), "%s: %v", method, err)
	}
	r.requireServing()
}

func TestMalformedProtobufIsInvalid(t *testing.T) {
	r := start(t)
	cc := r.dial(tlsconf.RoleAdmin, "root")
	for _, method := range []string{"/log.v1.Log/Produce", "/log.v1.Log/Consume", "/log.v1.Log/GetOffsets", "/node.v1.Node/FetchTopic", "/node.v1.Node/RemovePeer"} {
		var resp rawBytes
		err := cc.Invoke(ctxOf(t), method, rawBytes{0x0a, 0xff, 0xff}, &resp, forceRaw)
		require.Equal(t, codes.InvalidArgument, status.Code(err), "%s: %v", method, err)
	}
}

// Clients with too many open connections are refused further ones, and a single client reaches its own limit
// first. Proxies, nodes and admins still get in, and closing a connection frees its slot.
func TestConnectionsAreBounded(t *testing.T) {
	reg := prometheus.NewRegistry()
	r := start(t, func(c *server.Config) { c.Connections, c.Registerer = netlimit.Budget{New: 8, Kept: 4}, reg })
	ask := func(cc *grpc.ClientConn) error {
		_, err := logv1.NewLogClient(cc).GetOffsets(ctxOf(t), &logv1.GetOffsetsRequest{})
		return err
	}
	first := r.dial(tlsconf.RoleClient, "app")
	require.NoError(t, ask(first))
	second := r.dial(tlsconf.RoleClient, "app")
	require.Equal(t, codes.Unavailable, status.Code(ask(second)), "one client gets only half of the clients' limit")
	require.NoError(t, second.Close())
	require.NoError(t, ask(r.dial(tlsconf.RoleClient, "other")))
	third := r.dial(tlsconf.RoleClient, "third")
	require.Equal(t, codes.Unavailable, status.Code(ask(third)))
	require.NoError(t, ask(r.dial(tlsconf.RoleProxy, "p1")))
	require.NoError(t, ask(r.dial(tlsconf.RoleProxy, "p2")))
	require.Equal(t, codes.Unavailable, status.Code(ask(r.dial(tlsconf.RoleProxy, "p3"))))
	for range 3 {
		require.NoError(t, ask(r.dial(tlsconf.RoleAdmin, "root")))
		require.Equal(t, codes.PermissionDenied, status.Code(ask(r.dial(tlsconf.RoleStorage, "n2"))), "a node connects, but its role may not call this method")
	}
	metrics := testutil.Metrics(t, reg)
	for name, n := range map[string]float64{
		"logd_connections client": 2, "logd_connections proxy": 2, "logd_connections admin": 3, "logd_connections storage": 3,
		"logd_connections_limit client": 2, "logd_connections_limit proxy": 2,
	} {
		require.Equal(t, n, metrics[name], "%s in %v", name, metrics)
	}
	require.Positive(t, metrics["logd_connections_refused_total client"])
	require.Positive(t, metrics["logd_connections_refused_total proxy"])
	require.NoError(t, first.Close())
	require.Equal(t, connectivity.Shutdown, first.GetState())
	_, err := logv1.NewLogClient(third).GetOffsets(ctxOf(t), &logv1.GetOffsetsRequest{}, grpc.WaitForReady(true))
	require.NoError(t, err)
}

// A caller cannot create metric series: not by method names, by the principals that a proxy names, or by
// request ids.
func TestCallersCannotCreateMetricSeries(t *testing.T) {
	reg := prometheus.NewRegistry()
	r := start(t, func(c *server.Config) { c.Registerer = reg })
	r.put("one")
	proxy, client := r.dial(tlsconf.RoleProxy, "p1"), r.dial(tlsconf.RoleClient, "app")
	ctx := testutil.Context(t, 10*time.Minute)
	before, after := testutil.SeriesAroundFlood(t, reg, func(i int) {
		_ = client.Invoke(ctx, fmt.Sprintf("/made.Up%d/Method%d", i, i), new(emptypb.Empty), new(emptypb.Empty)) // refused
		as := metadata.AppendToOutgoingContext(ctx, "logd-original-principal", fmt.Sprintf("principal-%d", i))
		if _, err := nodev1.NewNodeClient(proxy).FetchTopic(as, &nodev1.FetchRequest{Topic: "default", MaxBytes: 1, WithHoles: true}); err != nil {
			t.Error(err)
		}
		id := metadata.AppendToOutgoingContext(ctx, "logd-request-id", fmt.Sprintf("id-%d", i))
		if _, err := logv1.NewLogClient(client).Produce(id, &logv1.ProduceRequest{}); err != nil {
			t.Error(err)
		}
	})
	require.Equal(t, before, after)
	t.Logf("%d series", before)
}

// The access log has one line per call, also for refused calls.
func TestAccessLog(t *testing.T) {
	log := new(testutil.Log)
	r := start(t, func(c *server.Config) {
		c.Logger = hclog.New(&hclog.LoggerOptions{Output: log, Level: hclog.Debug})
	})
	_, err := r.client().Produce(ctxOf(t), &logv1.ProduceRequest{})
	require.NoError(t, err)
	require.Len(t, log.With("access: call", "method=Produce", "code=OK", "took=", "principal=app"), 1)
	_, err = r.proxy().FetchTopic(ctxOf(t), &nodev1.FetchRequest{Topic: "default", Offset: 9, WithHoles: true})
	require.Error(t, err)
	require.Len(t, log.With("access: call", "method=Fetch", "code=OutOfRange", "principal=alice"), 1, "a proxied call is logged with its principal")
	_, err = nodev1.NewNodeClient(r.dial(tlsconf.RoleClient, "app")).Join(ctxOf(t), &nodev1.JoinRequest{})
	require.Error(t, err)
	require.Len(t, log.With("access: call", "method=Join", "code=PermissionDenied", "principal=app"), 1)
	s, err := r.proxy().Append(ctxOf(t))
	require.NoError(t, err)
	require.NoError(t, s.CloseSend())
	_, err = s.Recv()
	require.Error(t, err)
	require.Len(t, log.With("access: call", "method=Append", "code=OK", "principal=alice"), 1)
}
