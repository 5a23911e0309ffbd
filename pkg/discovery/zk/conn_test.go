package zk_test

import (
	"context"
	"crypto/x509"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/tlstest"
	"github.com/logd-io/logd/internal/testutil/zkwiretest"
	"github.com/logd-io/logd/pkg/discovery/zk"
	"github.com/logd-io/logd/pkg/tlsconf"
)

func TestMain(m *testing.M) { testutil.VerifyMain(m) }

const bound = 30 * time.Second // for a machine that hangs; not a claim about speed

// server starts a server that passes one connection at a time to serve, and returns a client configuration for it.
func server(t testing.TB, serve func(net.Conn)) zk.Config {
	lis := testutil.Listen(t)
	done := make(chan struct{})
	go func() {
		defer close(done)
		for {
			conn, err := lis.Accept()
			if err != nil {
				return
			}
			serve(conn)
			conn.Close()
		}
	}()
	t.Cleanup(func() { lis.Close(); <-done })
	return zk.Config{Servers: []string{lis.Addr().String()}, Path: "/a/b"}
}

func frame(parts ...any) []byte {
	var body []byte
	for _, p := range parts {
		switch p := p.(type) {
		case string:
			body = append(binary.BigEndian.AppendUint32(body, uint32(len(p))), p...)
		case []byte:
			body = append(body, p...)
		case int32:
			body = binary.BigEndian.AppendUint32(body, uint32(p))
		case int64:
			body = binary.BigEndian.AppendUint64(body, uint64(p))
		}
	}
	return append(binary.BigEndian.AppendUint32(nil, uint32(len(body))), body...)
}

// connectResponse returns the response to a connect request. It grants a session with a timeout of ten seconds.
func connectResponse() []byte {
	return frame(int32(0), int32(10_000), int64(7), string(make([]byte, 16)), []byte{0})
}

func dial(t testing.TB, cfg zk.Config) (*zk.Conn, error) {
	ctx, cancel := context.WithTimeout(t.Context(), bound)
	defer cancel()
	return zk.Dial(ctx, cfg)
}

func TestDialRefusesAServerThatIsNotZooKeeper(t *testing.T) {
	for name, response := range map[string]string{
		"HTTP":          "HTTP/1.1 400 Bad Request\r\n\r\n",
		"nothing":       "",
		"no session":    string(frame(int32(0), int32(0), int64(0), string(make([]byte, 16)))),
		"short":         string(frame(int32(0))),
		"cut off":       "\x00\x00\x00\x24\x00",
		"a huge length": "\xff\xff\xff\xff",
	} {
		t.Run(name, func(t *testing.T) {
			cfg := server(t, func(c net.Conn) {
				zkwiretest.Read(c)
				_, _ = io.WriteString(c, response)
			})
			_, err := dial(t, cfg)
			require.ErrorContains(t, err, "ZooKeeper at "+cfg.Servers[0])
		})
	}
}

func TestDialTimesOutOnASilentServer(t *testing.T) {
	cfg := server(t, func(c net.Conn) { _, _ = io.Copy(io.Discard, c) })
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	_, err := zk.Dial(ctx, cfg)
	require.ErrorContains(t, err, "does not respond")
	require.ErrorIs(t, err, context.DeadlineExceeded)
	require.NotContains(t, err.Error(), "\n")
}

// The errors of all servers fit in one log line.
func TestNoServerResponds(t *testing.T) {
	_, err := dial(t, zk.Config{Servers: []string{"127.0.0.1:1", "127.0.0.1:2"}, Path: "/a"})
	require.ErrorIs(t, err, syscall.ECONNREFUSED)
	for _, server := range []string{"ZooKeeper at 127.0.0.1:1: ", "ZooKeeper at 127.0.0.1:2: "} {
		require.ErrorContains(t, err, server)
	}
	require.NotContains(t, err.Error(), "\n")
}

func TestTheNextServerIsTried(t *testing.T) {
	cfg := server(t, func(c net.Conn) {
		zkwiretest.Read(c)
		_, _ = c.Write(connectResponse())
		_, _ = io.Copy(io.Discard, c)
	})
	cfg.Servers = append(cfg.Servers, "127.0.0.1:1", "127.0.0.1:2", "nowhere.invalid:2181")
	c, err := dial(t, cfg)
	require.NoError(t, err)
	require.Equal(t, cfg.Servers[0], c.Server())
	closeConn(c)
}

func TestTheServerOfTheLastConnectionIsTriedLast(t *testing.T) {
	greet := func(c net.Conn) {
		zkwiretest.Read(c)
		_, _ = c.Write(connectResponse())
		zkwiretest.Read(c) // the end of the session
		_ = c.Close()
	}
	d := zk.Dialer{Config: server(t, greet)}
	d.Config.Servers = append(d.Config.Servers, server(t, greet).Servers...)
	var last string
	for range 20 {
		c, err := d.Dial(t.Context())
		require.NoError(t, err)
		require.NotEqual(t, last, c.Server())
		last = c.Server()
		closeConn(c)
	}
}

// closeConn closes c and ignores the error.
func closeConn(c *zk.Conn) { _ = c.Close() }

// responseHeader returns the header of a response, with the given request id and error code.
func responseHeader(xid, code int32) []byte { return frame(xid, int64(1), code)[4:] }

func TestInvalidResponsesEndTheCallOrTheConnection(t *testing.T) {
	for name, response := range map[string][]byte{
		"a truncated header":             frame(int32(1)),
		"an empty frame":                 frame(),
		"a list of negative length":      frame(responseHeader(1, 0), int32(-2)),
		"a list longer than the frame":   frame(responseHeader(1, 0), int32(1<<31-1)),
		"a missing list":                 frame(responseHeader(1, 0)),
		"a string of negative size":      frame(responseHeader(1, 0), int32(1), int32(-7)),
		"a string longer than the frame": frame(responseHeader(1, 0), int32(1), int32(1<<30), []byte("x")),
		"a truncated event":              frame(responseHeader(-1, 0), int32(4)),
		"an unknown request id":          frame(responseHeader(99, 0)),
		"a frame of 4 GiB":               {0xff, 0xff, 0xff, 0xff, 0, 0, 0, 1},
	} {
		t.Run(name, func(t *testing.T) {
			cfg := server(t, func(c net.Conn) {
				zkwiretest.Read(c)
				_, _ = c.Write(connectResponse())
				zkwiretest.Read(c)
				_, _ = c.Write(response)
			})
			c, err := dial(t, cfg)
			require.NoError(t, err)
			defer c.Close()
			var names []string
			_, err = c.Children(t.Context(), "/a/b", func(n string) { names = append(names, n) })
			if name == "a list of negative length" {
				require.NoError(t, err, "ZooKeeper encodes a null list with a negative length")
			} else {
				require.Error(t, err)
			}
			require.Empty(t, names)
			testutil.Receive(t, bound, c.Lost(), "the loss of the connection")
			require.ErrorIs(t, c.Err(), zk.ErrLost)
		})
	}
}

// lateWriter is a connection whose second Write returns only after its Close.
type lateWriter struct {
	net.Conn
	writes atomic.Int32
	closed chan struct{}
}

func (w *lateWriter) Write(b []byte) (int, error) {
	n, err := w.Conn.Write(b)
	if w.writes.Add(1) == 2 {
		<-w.closed
	}
	return n, err
}

func (w *lateWriter) Close() error {
	close(w.closed)
	return w.Conn.Close()
}

func TestAResponseBeforeTheEndOfTheConnectionCounts(t *testing.T) {
	cfg := server(t, func(c net.Conn) {
		zkwiretest.Read(c)
		_, _ = c.Write(connectResponse())
		zkwiretest.Read(c)
		_, _ = c.Write(frame(responseHeader(1, 0), "last"))
	})
	cfg.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, address)
		return &lateWriter{Conn: conn, closed: make(chan struct{})}, err
	}
	for range 40 { // Get finds both the response and the closed connection, and could pick either
		c, err := dial(t, cfg)
		require.NoError(t, err)
		data, err := c.Get(t.Context(), "/a/b")
		closeConn(c)
		require.NoError(t, err)
		require.Equal(t, "last", string(data))
	}
}

func TestAHugeResponseIsSkipped(t *testing.T) {
	cfg := server(t, func(c net.Conn) {
		zkwiretest.Read(c)
		_, _ = c.Write(connectResponse())
		zkwiretest.Read(c)
		_, _ = c.Write(frame(responseHeader(1, 0), string(make([]byte, 2<<20))))
		zkwiretest.Read(c)
		_, _ = c.Write(frame(responseHeader(2, 0), "small"))
		_, _ = io.Copy(io.Discard, c)
	})
	c, err := dial(t, cfg)
	require.NoError(t, err)
	defer c.Close()
	_, err = c.Get(t.Context(), "/a/b")
	require.ErrorIs(t, err, zk.ErrTooLarge)
	data, err := c.Get(t.Context(), "/a/b")
	require.NoError(t, err)
	require.Equal(t, "small", string(data))
}

// A lost connection ends all calls and watches that wait on it.
func TestALostConnectionEndsCallsAndWatches(t *testing.T) {
	end := make(chan struct{})
	cfg := server(t, func(c net.Conn) {
		zkwiretest.Read(c)
		_, _ = c.Write(connectResponse())
		zkwiretest.Read(c)
		_, _ = c.Write(frame(responseHeader(1, 0), int32(0)))
		<-end
	})
	c, err := dial(t, cfg)
	require.NoError(t, err)
	defer c.Close()
	changed, err := c.Children(t.Context(), "/a/b", func(string) {})
	require.NoError(t, err)
	getErr := make(chan error, 1)
	go func() {
		_, err := c.Get(t.Context(), "/a/b")
		getErr <- err
	}()
	close(end)
	require.ErrorIs(t, <-getErr, zk.ErrLost)
	<-changed
	<-c.Lost()
	late, err := c.Children(t.Context(), "/a/c", func(string) {})
	require.ErrorIs(t, err, zk.ErrLost)
	<-late
}

func TestACallEndsWithItsContext(t *testing.T) {
	cfg := server(t, func(c net.Conn) {
		zkwiretest.Read(c)
		_, _ = c.Write(connectResponse())
		_, _ = io.Copy(io.Discard, c)
	})
	c, err := dial(t, cfg)
	require.NoError(t, err)
	why := errors.New("enough")
	ctx, cancel := context.WithCancelCause(t.Context())
	cancel(why)
	_, err = c.Get(ctx, "/a/b")
	require.ErrorIs(t, err, why)
	require.NoError(t, c.Close())
	require.NoError(t, c.Close())
}

func TestCredentialsAndCertificatesThatCannotBeRead(t *testing.T) {
	cfg := zk.Config{Servers: []string{"127.0.0.1:1"}, Path: "/a", User: "u", PasswordFile: filepath.Join(t.TempDir(), "missing")}
	_, err := dial(t, cfg)
	require.ErrorIs(t, err, os.ErrNotExist)
}

func requireErrorIfWanted(t *testing.T, err error, want string) {
	t.Helper()
	if want == "" {
		require.NoError(t, err)
	} else {
		require.ErrorContains(t, err, want)
	}
}

// Validation refuses the same files that a connection would refuse.
func TestFilesThatAreNotSafe(t *testing.T) {
	ca := tlstest.NewCA(t, "prod")
	write := func(text string, mode os.FileMode) string {
		path := filepath.Join(t.TempDir(), "password")
		require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
		require.NoError(t, os.Chmod(path, mode))
		return path
	}
	good := ca.Files(t, tlsconf.RoleStorage, "n1")
	expired := ca.Sign(t, &x509.Certificate{NotBefore: time.Now().Add(-2 * time.Hour), NotAfter: time.Now().Add(-time.Hour)})
	readableKey := ca.Files(t, tlsconf.RoleStorage, "n1")
	require.NoError(t, os.Chmod(readableKey.Key, 0o644))
	for name, tt := range map[string]struct {
		password                    string
		files                       tlsconf.Files
		wantPasswordErr, wantTLSErr string
	}{
		"valid files":                  {write("p\n", 0o640), good, "", ""},
		"a password others can read":   {write("p\n", 0o644), good, "0644", ""},
		"a password others can change": {write("p\n", 0o666), good, "0666", ""},
		"an empty password":            {write("\n", 0o600), good, "empty", ""},
		"an expired certificate":       {write("p", 0o600), expired, "", "expired"},
		"a key others can read":        {write("p", 0o600), readableKey, "", "0644"},
	} {
		t.Run(name, func(t *testing.T) {
			cfg := zk.Config{
				Servers: []string{"127.0.0.1:1"}, Path: "/a", User: "u", PasswordFile: tt.password,
				CAFile: tt.files.CA, CertFile: tt.files.Cert, KeyFile: tt.files.Key,
			}
			password, tls := cfg.Files()
			requireErrorIfWanted(t, password, tt.wantPasswordErr)
			requireErrorIfWanted(t, tls, tt.wantTLSErr)
		})
	}
	password, _ := zk.Config{User: "u"}.Files()
	require.ErrorContains(t, password, "no password")
}

func TestCheck(t *testing.T) {
	good := zk.Config{Servers: []string{"a:1", "[::1]:2"}, Path: "/discovery/prod/logd"}
	require.NoError(t, good.Check())
	for _, servers := range [][]string{nil, {"a"}, {":1"}, {"a:"}} {
		bad := good
		bad.Servers = servers
		require.Error(t, bad.Check(), servers)
	}
	for _, path := range []string{"", "/", "a", "/a/", "//a", "/a//b", "/./a", "/a/..", "/a b", "/\x00", "/é"} {
		bad := good
		bad.Path = path
		require.Error(t, bad.Check(), path)
	}
}

func FuzzAnswers(f *testing.F) {
	f.Add(frame(responseHeader(1, 0), int32(1), "member_0000000000"))
	f.Add(frame(responseHeader(-1, 0), int32(4), int32(3), "/a/b"))
	f.Add(frame(responseHeader(1, -101)))
	f.Add(frame(responseHeader(1, 0), int32(1<<31-1)))
	responses := make(chan []byte, 1) // holds the response for the next connection
	cfg := server(f, func(c net.Conn) {
		zkwiretest.Read(c)
		_, _ = c.Write(connectResponse())
		zkwiretest.Read(c)
		_, _ = c.Write(<-responses)
	})
	f.Fuzz(func(t *testing.T, bytes []byte) {
		responses <- bytes
		c, err := dial(t, cfg)
		require.NoError(t, err)
		_, _ = c.Children(t.Context(), "/a/b", func(string) {})
		closeConn(c)
	})
}

func FuzzMember(f *testing.F) {
	f.Add([]byte(`{"serviceEndpoint":{"host":"a","port":8400},"additionalEndpoints":{},"status":"ALIVE"}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		m, err := zk.ParseMember(data)
		if err != nil {
			return
		}
		addr, err := m.Addr()
		require.NoError(t, err)
		_, _, err = net.SplitHostPort(addr)
		require.NoError(t, err)
	})
}

func TestMembersUseFinaglesFormat(t *testing.T) {
	m, err := zk.NewMember("node1.example.net:8400")
	require.NoError(t, err)
	data, err := m.Data()
	require.NoError(t, err)
	require.Equal(t, `{"serviceEndpoint":{"host":"node1.example.net","port":8400},"additionalEndpoints":{},"status":"ALIVE"}`, string(data))
	again, err := zk.ParseMember(data)
	require.NoError(t, err)
	require.Equal(t, m, again)
	for _, addr := range []string{"", "a", "a:0", "a:x", ":8400", "a:70000"} {
		_, err := zk.NewMember(addr)
		require.Error(t, err, addr)
	}
}

func TestFilesAreCheckedWithoutValidServers(t *testing.T) {
	files := tlstest.NewCA(t, "prod").Files(t, tlsconf.RoleStorage, "n1")
	for _, servers := range [][]string{nil, {"portless"}} {
		cfg := zk.Config{Servers: servers, CAFile: files.CA, CertFile: files.Cert, KeyFile: files.Key}
		_, err := cfg.Files()
		require.NoError(t, err)
		cfg.CAFile += ".missing"
		_, err = cfg.Files()
		require.ErrorContains(t, err, cfg.CAFile)
	}
}
