package netlimit_test

import (
	"context"
	"errors"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/logd-io/logd/internal/base/net/netlimit"
	"github.com/logd-io/logd/internal/testutil"
)

func TestMain(m *testing.M) { testutil.VerifyMain(m) }

const timeout = 10 * time.Second

// pair returns both ends of a connection through lis.
func pair(t *testing.T, lis net.Listener) (server *netlimit.Conn, client net.Conn) {
	t.Helper()
	client, err := new(net.Dialer).DialContext(t.Context(), "tcp", lis.Addr().String())
	require.NoError(t, err)
	t.Cleanup(func() { _ = client.Close() })
	c, err := lis.Accept()
	require.NoError(t, err)
	t.Cleanup(func() { _ = c.Close() })
	require.NoError(t, client.SetDeadline(time.Now().Add(timeout)))
	return c.(*netlimit.Conn), client
}

func listen(t *testing.T, n *netlimit.PendingConns) net.Listener {
	t.Helper()
	lis, err := new(net.ListenConfig).Listen(context.Background(), "tcp", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, lis.Close()) })
	return netlimit.Listener{Listener: lis, PendingConns: n}
}

// canTalk reports whether data written at the server's end arrives at the client's.
func canTalk(server, client net.Conn) bool {
	if _, err := server.Write([]byte("x")); err != nil {
		return false
	}
	_, err := client.Read(make([]byte, 1))
	return err == nil
}

func TestTheOldestConnectionIsEvicted(t *testing.T) {
	evicted := 0
	n := netlimit.NewPendingConns(2, func() { evicted++ })
	lis := listen(t, n)
	s1, c1 := pair(t, lis)
	s2, c2 := pair(t, lis)
	require.NoError(t, s1.Keep(nil))
	s3, c3 := pair(t, lis)
	require.Zero(t, evicted, "a kept connection does not count against the limit")
	s4, c4 := pair(t, lis)
	require.Equal(t, 1, evicted)
	require.Equal(t, 2, n.Len())
	require.True(t, canTalk(s1, c1), "a kept connection stays open")
	require.False(t, canTalk(s2, c2))
	require.True(t, canTalk(s3, c3))
	require.True(t, canTalk(s4, c4))
	require.ErrorIs(t, s2.Keep(nil), net.ErrClosed)
	require.NoError(t, s3.Close())
	_ = s3.Close() // harmless
	require.Equal(t, 1, n.Len())
}

func TestGateCountsUntilClosed(t *testing.T) {
	lis := listen(t, netlimit.NewPendingConns(8, nil))
	g := netlimit.NewGate(2)
	s1, _ := pair(t, lis)
	s2, _ := pair(t, lis)
	s3, _ := pair(t, lis)
	require.NoError(t, s1.Keep(g))
	require.NoError(t, s2.Keep(g))
	var full *netlimit.FullError
	require.ErrorAs(t, s3.Keep(g), &full)
	require.Equal(t, 2, full.Limit)
	require.NoError(t, s1.Close())
	_ = s1.Close() // a second Close does not free a second slot
	require.NoError(t, s3.Keep(g))
	s4, _ := pair(t, lis)
	require.ErrorAs(t, s4.Keep(g), &full)
}

func failingHandshake(net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return nil, nil, errors.New("no")
}

func TestAHandshakeLeavesItsConnectionPending(t *testing.T) {
	n := netlimit.NewPendingConns(8, nil)
	lis := listen(t, n)
	failed := 0
	admission := netlimit.Admission{Failed: func(net.Addr, error) { failed++ }}
	s1, c1 := pair(t, lis)
	s2, _ := pair(t, lis)
	conn, info, err := admission.Admit(s1, insecure.NewCredentials().ServerHandshake)
	require.NoError(t, err)
	require.Same(t, s1, info.(netlimit.ConnInfo).Conn)
	require.Equal(t, "insecure", info.AuthType())
	require.True(t, canTalk(conn, c1))
	_, _, err = admission.Admit(s2, failingHandshake)
	require.EqualError(t, err, "no")
	require.Equal(t, 1, failed)
	require.Equal(t, 2, n.Len())
}

// One client cannot use up the limit of all clients.
func TestFairGate(t *testing.T) {
	g := netlimit.NewFairGate(4, 2)
	require.NoError(t, g.Enter("a"))
	require.NoError(t, g.Enter("a"))
	var full *netlimit.FullError
	require.ErrorAs(t, g.Enter("a"), &full)
	require.Equal(t, netlimit.FullError{Limit: 2, Client: "a"}, *full)
	require.NoError(t, g.Enter("b"))
	require.NoError(t, g.Enter("c"))
	require.ErrorAs(t, g.Enter("d"), &full)
	require.Equal(t, netlimit.FullError{Limit: 4}, *full)
	require.Equal(t, 4, g.Open())
	g.Leave("a")
	require.NoError(t, g.Enter("a"))
	for _, c := range []string{"a", "a", "b", "c"} {
		g.Leave(c)
	}
	require.Zero(t, g.Open())
	require.NoError(t, g.Enter("a"))
}

func TestBudgetLeavesDescriptorsFree(t *testing.T) {
	for _, files := range []int{200, 1024, 4096, 65536, 1 << 20} {
		b := netlimit.ClientBudget(files)
		require.Positive(t, b.New)
		require.LessOrEqual(t, b.New+b.Kept+2*netlimit.SidePortLimit(files), files*4/5, "%d files", files)
	}
	require.Positive(t, netlimit.FileLimit())
}

func TestStrikesAreForgotten(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		near, far := net.Pipe()
		defer far.Close()
		c := netlimit.NewPendingConns(1, nil).Add(near)
		defer c.Close()
		for range 365 {
			require.Equal(t, 1, c.Strike(), "a strike expires within a day")
			time.Sleep(24 * time.Hour)
		}
		for i := range 40 {
			require.Equal(t, i+1, c.Strike(), "strikes in quick succession add up")
		}
		time.Sleep(10*time.Hour + 50*time.Minute)
		require.Equal(t, 31, c.Strike(), "one strike per hour is forgotten")
		time.Sleep(10 * time.Minute)
		require.Equal(t, 31, c.Strike(), "a partial hour counts towards the next expiry")
		time.Sleep(30 * time.Minute)
		require.Equal(t, 32, c.Strike())
	})
}
