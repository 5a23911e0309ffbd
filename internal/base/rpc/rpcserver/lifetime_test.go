package rpcserver_test

import (
	"errors"
	"io"
	"math"
	"net"
	"runtime"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/net/http2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/test/bufconn"

	"github.com/logd-io/logd/internal/base/net/netlimit"
	"github.com/logd-io/logd/internal/base/rpc/rpcserver"
	"github.com/logd-io/logd/internal/base/rpc/rpcserver/rpcservertest"
	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/testutil"
)

// inBackground runs f on a goroutine, and returns a function that tells whether f has returned.
func inBackground(f func()) (isDone func() bool) {
	done := make(chan struct{})
	go func() { defer close(done); f() }()
	return func() bool { synctest.Wait(); return wait.IsClosed(done) }
}

func TestAHandshakeHasADeadline(t *testing.T) {
	for name, sent := range map[string]string{
		"nothing":             "",
		"the preface":         http2.ClientPreface,
		"half of the setting": http2.ClientPreface + "\x00\x00\x06\x04\x00\x00\x00\x00\x00\x00",
		"another protocol":    "GET /a/long/path HTTP/1.1\r\n\r\n",
		"a ping first":        http2.ClientPreface + "\x00\x00\x08\x06\x00\x00\x00\x00\x0012345678",
	} {
		t.Run(name, func(t *testing.T) {
			testutil.Bubble(t, func(t *testing.T) {
				cfg := config()
				p := silentPeer(t, cfg).listen()
				_, err := io.WriteString(p.conn, sent)
				require.NoError(t, err)
				time.Sleep(cfg.HandshakeTimeout)
				require.True(t, p.state().isClosed)
				require.Zero(t, p.state().pongs)
			})
		})
	}
}

func TestOnlyATakenConnectionOutlivesItsHandshake(t *testing.T) {
	for _, result := range []error{errors.New("a bad certificate"), rpcserver.ErrTaken} {
		testutil.Bubble(t, func(t *testing.T) {
			cfg, lis := config(), bufconn.Listen(pipeBytes)
			cfg.Handshake = func(net.Conn) (net.Conn, credentials.AuthInfo, error) { return nil, nil, result }
			_, stop := rpcservertest.Serve(t, cfg, lis)
			p := dial(t, lis).listen()
			stop()
			require.Equal(t, !errors.Is(result, rpcserver.ErrTaken), p.state().isClosed)
		})
	}
}

func TestAStopDoesNotWaitForHandshakes(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		cfg, lis := config(), bufconn.Listen(pipeBytes)
		cfg.Handshake = func(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
			_, _ = raw.Read(make([]byte, 1)) // succeeds even so
			return raw, nil, nil
		}
		s, _ := rpcservertest.Serve(t, cfg, lis)
		p := dial(t, lis).listen()
		require.True(t, inBackground(s.Drain)())
		require.True(t, p.state().isClosed)
	})
}

func TestASilentClientIsPingedAndThenDropped(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		cfg := config()
		cfg.PingTime, cfg.PingTimeout = 20*time.Second, 10*time.Second
		p := connect(t, cfg)
		for range 10 {
			time.Sleep(cfg.PingTime - 1)
			p.requireServing()
		}
		require.Empty(t, p.state().pings)

		p.call("Wait")
		for i := range 3 { // the response comes in the same instant as the ping
			time.Sleep(cfg.PingTime)
			require.Len(t, p.state().pings, i+1)
			require.NoError(t, p.WritePing(true, p.state().pings[i]))
		}
		time.Sleep(cfg.PingTime + cfg.PingTimeout - 1)
		require.False(t, p.state().isClosed)
		time.Sleep(time.Nanosecond)
		require.True(t, p.state().isClosed)
		require.Zero(t, p.usage())
	})
}

func TestADrainServesTheCallsInFlight(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		p := connect(t, config())
		open := p.call("Echo")
		isDrained := inBackground(p.server.Drain)
		require.Equal(t, []goAway{{math.MaxInt32, http2.ErrCodeNo, "the server is shutting down"}}, p.state().goAways)
		p.requireServing() // this call has crossed the warning

		require.NoError(t, p.WritePing(true, p.state().pings[0]))
		require.Equal(t, goAway{last: 3}, p.state().goAways[1])
		require.Zero(t, p.response(p.finish(p.call("Echo"), framed("too late"))))

		p.setWindow(0)
		p.finish(open, framed("slow"))
		time.Sleep(time.Hour)
		require.False(t, isDrained(), "the client has not read its answer")
		p.grant(open, 100)
		require.Equal(t, "0", p.response(open).status())
		time.Sleep(rpcserver.ShortLinger)
		require.True(t, isDrained())
		require.True(t, p.state().isClosed)
	})
}

// The client neither confirms the warning nor closes the connection.
func TestADrainedConnectionEndsWithoutItsClient(t *testing.T) {
	for name, tc := range map[string]struct {
		hasCall bool
		last    func(p *peer)
		linger  time.Duration
	}{
		"without calls":    {false, func(*peer) {}, rpcserver.LongLinger},
		"after a reset":    {true, func(p *peer) { _ = p.WriteRSTStream(1, http2.ErrCodeCancel) }, rpcserver.LongLinger},
		"the server stops": {false, func(p *peer) { go p.server.Drain() }, rpcserver.ShortLinger},
	} {
		t.Run(name, func(t *testing.T) {
			testutil.Bubble(t, func(t *testing.T) {
				p := connect(t, config())
				if tc.hasCall {
					p.call("Wait")
				}
				p.remote.Drain("once")
				p.remote.Drain("twice")
				time.Sleep(rpcserver.WarningTimeout)
				require.Len(t, p.state().goAways, 2)
				tc.last(p)
				time.Sleep(tc.linger - time.Millisecond)
				require.False(t, p.state().isClosed, "a slow link may still carry answers")
				time.Sleep(time.Millisecond)
				require.True(t, p.state().isClosed)
			})
		})
	}
}

func TestCloseEndsADrainAndWaitsForHandlers(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		release := make(chan struct{})
		p := connect(t, config(bidi("Slow", func(ss grpc.ServerStream) error { <-ss.Context().Done(); <-release; return nil })))
		p.response(p.call("Slow"))
		isDrained, isClosed := inBackground(p.server.Drain), inBackground(p.server.Close)
		require.True(t, p.state().isClosed)
		require.False(t, isDrained() || isClosed())
		close(release)
		require.True(t, isDrained() && isClosed())
	})
}

func TestAnOldConnectionDrainsAndThenEnds(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		cfg := config()
		cfg.MaxAge, cfg.AgeGrace = 100*time.Second, time.Minute
		p := connect(t, cfg)
		p.call("Wait")
		time.Sleep(90*time.Second - 1)
		require.Empty(t, p.state().goAways)
		time.Sleep(20*time.Second + 1)
		require.NotEmpty(t, p.state().goAways)
		time.Sleep(39 * time.Second)
		require.False(t, p.state().isClosed)
		time.Sleep(21 * time.Second)
		require.True(t, p.state().isClosed)
	})
}

// failingListener returns errors before it accepts.
type failingListener struct {
	*bufconn.Listener
	errs []error
}

func (l *failingListener) Accept() (net.Conn, error) {
	if len(l.errs) == 0 {
		return l.Listener.Accept()
	}
	err := &net.OpError{Op: "accept", Err: l.errs[0]}
	l.errs = l.errs[1:]
	return nil, err
}

func TestServeOutlastsOnlyTemporaryErrors(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		lis := bufconn.Listen(pipeBytes)
		rpcservertest.Serve(t, config(), &failingListener{lis, []error{syscall.EMFILE, syscall.EMFILE, syscall.ECONNABORTED}})
		dial(t, lis).hello().listen().requireServing()

		s := rpcserver.New(config())
		require.ErrorIs(t, s.Serve(&failingListener{bufconn.Listen(1), []error{syscall.EBADF}}), syscall.EBADF)
		s.Close()
		require.NoError(t, s.Serve(bufconn.Listen(1)), "a server that has stopped")
	})
}

// brokenConn is a connection whose writes fail once isBroken is set.
type brokenConn struct {
	net.Conn
	isBroken *atomic.Bool
}

func (c brokenConn) Write(b []byte) (int, error) {
	if c.isBroken.Load() {
		return 0, syscall.ETIMEDOUT
	}
	return c.Conn.Write(b)
}

func TestAFailedWriteEndsTheConnection(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		cfg, isBroken := config(), new(atomic.Bool)
		cfg.Handshake = func(raw net.Conn) (net.Conn, credentials.AuthInfo, error) { return brokenConn{raw, isBroken}, nil, nil }
		p := connect(t, cfg)
		isBroken.Store(true)
		p.call("Flood")
		require.True(t, p.state().isClosed)
		require.Zero(t, p.usage())
	})
}

func TestAnIdleConnectionHasOneGoroutine(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		cfg, lis := config(), bufconn.Listen(pipeBytes)
		cfg.Workers = 2
		rpcservertest.Serve(t, cfg, lis)
		synctest.Wait()
		before := runtime.NumGoroutine()
		const conns = 50
		for range conns {
			dial(t, lis).hello().listen().requireServing()
		}
		require.InDelta(t, 2*conns, runtime.NumGoroutine()-before, conns/5, "the server's reader and the peer's")
	})
}

func TestTheGoroutinesOfPastCallsEnd(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		const calls = 60
		cfg := config()
		cfg.MaxStreams = calls
		p := connect(t, cfg)
		before := runtime.NumGoroutine()
		for range 2 {
			for range calls {
				p.call("Wait", "grpc-timeout", "1S")
			}
			require.Equal(t, calls, p.usage().Handlers)
			time.Sleep(time.Minute)
			require.Less(t, runtime.NumGoroutine()-before, calls/4)
		}
	})
}

// patientConfig returns a server with that patience, and the silence after which it has cut off its client.
func patientConfig(timeout time.Duration) (rpcserver.Config, *atomic.Int64) {
	cfg, cutAfter := config(bidi("Own", func(ss grpc.ServerStream) error {
		defer netlimit.Watch(ss.Context())()
		return ss.RecvMsg(new(string))
	})), new(atomic.Int64)
	cfg.PingTime, cfg.PingTimeout, cfg.MinPingInterval = 30*time.Second, 10*time.Second, time.Hour
	cfg.Patience = func(net.Addr) netlimit.Patience {
		return netlimit.Patience{PingInterval: time.Minute, Timeout: timeout, AcceptsPings: true, OnCut: func(d time.Duration, _ bool) { cutAfter.Store(int64(d)) }}
	}
	return cfg, cutAfter
}

func TestABusyClientIsCutOffOnlyWhileItIsWatched(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		cfg, cutAfter := patientConfig(0)
		p := connect(t, cfg)
		require.Equal(t, "0", p.response(p.finish(p.call("Own"), framed(""))).status())
		for range 10 {
			require.NoError(t, p.WritePing(false, [8]byte{}))
		}
		time.Sleep(100 * time.Hour)
		require.Len(t, p.state().pings, 1)
		p.requireServing()

		p.call("Own")
		time.Sleep(cfg.PingTime + cfg.PingTimeout)
		require.True(t, p.state().isClosed)
		require.EqualValues(t, cfg.PingTime+cfg.PingTimeout, cutAfter.Load())
	})
}

// As nginx does, the client grants large windows, sends nothing, and reads its socket slowly.
func TestASlowReaderOutlastsItsPatience(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		cfg, cutAfter := patientConfig(time.Hour)
		p := silentPeer(t, cfg).hello()
		p.setWindow(1 << 30)
		p.grant(0, 1<<29)
		p.call("Flood")
		for range 10 {
			time.Sleep(50 * time.Minute)
			_, err := io.CopyN(io.Discard, p.conn, 256<<10)
			require.NoError(t, err)
		}
		require.Zero(t, cutAfter.Load())
		time.Sleep(2 * time.Hour)
		require.EqualValues(t, time.Hour+time.Minute, cutAfter.Load())
	})
}
