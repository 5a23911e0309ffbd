package server_test

import (
	"context"
	"errors"
	"io"
	"net"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/clients/tunnel"
	"github.com/logd-io/logd/internal/node/server"
	"github.com/logd-io/logd/internal/testutil"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/tlsconf"
)

func TestARouteReachesItsNodeAsTheCaller(t *testing.T) {
	far := startWithPolicy(t, "p, reader, *, consume\n", func(c *server.Config) { c.NodeID = otherID })
	entryCert := far.ca.Source(t, tlsconf.RoleStorage, "n1")
	entry := start(t, func(c *server.Config) {
		c.TLS = entryCert
		c.DialTunnel = func(ctx context.Context, id, address string) (net.Conn, error) {
			if id == otherID {
				address = far.addr
			}
			return new(net.Dialer).DialContext(ctx, "tcp", address)
		}
	})
	conf := far.ca.Source(t, tlsconf.RoleClient, "reader").Client(tlsconf.ALPNgRPC, "", "")
	dial := func(r tunnel.Route) *client.Client {
		r.Timeout = testTimeout
		r.NewClient = func(address string, opts ...grpc.DialOption) (*client.Client, error) {
			return client.Dial(address, conf, opts...)
		}
		c, err := r.Dial()
		require.NoError(t, err)
		t.Cleanup(func() { c.Close() })
		return c
	}
	silent, refusing := testutil.Listen(t), testutil.UnusedAddr(t)
	defer silent.Close()
	for name, route := range map[string]tunnel.Route{
		"the address refuses":            {NodeID: otherID, Address: refusing, Entry: entry.addr},
		"the address is silent":          {NodeID: otherID, Address: silent.Addr().String(), Entry: entry.addr},
		"the address leads to the entry": {NodeID: otherID, Address: entry.addr, Entry: entry.addr},
		"the node is the entry":          {NodeID: selfID, Address: refusing, Entry: entry.addr},
		"the entry is down":              {NodeID: otherID, Address: far.addr, Entry: refusing},
	} {
		id, _, err := tunnel.Identify(ctxOf(t), dial(route))
		require.NoError(t, err, name)
		require.Equal(t, route.NodeID, id, name)
	}

	_, err := dial(tunnel.Route{NodeID: otherID, Address: refusing, Entry: entry.addr}).Produce(ctxOf(t), &logv1.Record{})
	require.Equal(t, codes.PermissionDenied, status.Code(err), "only the entry would allow it")
	require.NotEmpty(t, far.log.With("denied", "spiffe://test/client/reader"))

	old := testutil.Listen(t)
	testutil.Serve(t, grpc.NewServer(grpc.Creds(credentials.NewTLS(entryCert.Server([]string{tlsconf.ALPNgRPC}, tlsconf.RoleClient)))), old)
	_, err = dial(tunnel.Route{NodeID: otherID, Address: entry.addr, Entry: old.Addr().String()}).Servers(ctxOf(t))
	require.True(t, apierr.Unreached(err))
	text, ok := tunnel.Explain(status.Convert(err).Message())
	require.True(t, ok)
	require.Equal(t, "no route to node "+otherID+": at "+entry.addr+", another node responds there: "+selfID+"; through "+old.Addr().String()+", "+tunnel.Unsupported, text)
}

// tunnelsTo makes each tunnel end in a pipe, whose other end goes to members.
func tunnelsTo(members chan<- net.Conn) func(*server.Config) {
	return func(c *server.Config) {
		c.DialTunnel = func(context.Context, string, string) (net.Conn, error) {
			near, far := net.Pipe()
			members <- far
			return near, nil
		}
	}
}

func openTunnel(t *testing.T, cc *grpc.ClientConn, id string) (nodev1.Node_TunnelClient, error) {
	stream, err := nodev1.NewNodeClient(cc).Tunnel(ctxOf(t))
	require.NoError(t, err)
	_ = stream.Send(&nodev1.TunnelRequest{NodeId: id})
	_, err = stream.Recv()
	return stream, err
}

func TestATunnelNeedsAPermissionAndAMember(t *testing.T) {
	members := make(chan net.Conn, 8)
	r := startWithPolicy(t, "p, app, orders, produce\n", tunnelsTo(members), func(c *server.Config) {
		c.Addresses = func(string) string { return "known:1" }
	})
	_, err := openTunnel(t, r.dial(tlsconf.RoleAdmin, "stranger"), otherID)
	require.Equal(t, codes.PermissionDenied, status.Code(err))
	for _, id := range []string{"", "removed.00000003", r.addr} {
		_, err = openTunnel(t, r.dial(tlsconf.RoleClient, "app"), id)
		require.ErrorContains(t, err, "is not in the configuration")
	}
	require.Empty(t, members)
}

func TestATunnelEndsWhileItsMemberDoesNotRead(t *testing.T) {
	for want, end := range map[codes.Code]func(*policyRig, net.Conn){
		codes.OK:               func(_ *policyRig, member net.Conn) { member.Close() },
		codes.PermissionDenied: func(r *policyRig, _ net.Conn) { r.reload("p, other, *, produce\n") },
		codes.Unavailable:      func(r *policyRig, _ net.Conn) { require.NoError(t, r.srv.Drain(ctxOf(t))) },
	} {
		members := make(chan net.Conn, 1)
		r := startWithPolicy(t, "p, app, orders, produce\n", tunnelsTo(members))
		stream, err := openTunnel(t, r.dial(tlsconf.RoleClient, "app"), otherID)
		require.NoError(t, err)
		require.NoError(t, stream.Send(&nodev1.TunnelRequest{Data: []byte("unread")}))
		member := <-members
		end(r, member)
		if _, err = stream.Recv(); errors.Is(err, io.EOF) {
			err = nil
		}
		require.Equal(t, want, status.Code(err), err)
		_, err = member.Write([]byte("late"))
		require.ErrorIs(t, err, io.ErrClosedPipe)
	}
}

func TestTunnelsAreLimitedByCallerAndRole(t *testing.T) {
	r := start(t, tunnelsTo(make(chan net.Conn, 200)))
	var last nodev1.Node_TunnelClient
	var err error
	for _, name := range []string{"a", "b"} {
		cc := r.dial(tlsconf.RoleClient, name)
		for range 64 {
			last, err = openTunnel(t, cc, otherID)
			require.NoError(t, err)
		}
		_, err = openTunnel(t, cc, otherID)
		require.ErrorContains(t, err, "64 tunnels for "+name)
	}
	third := r.dial(tlsconf.RoleClient, "c")
	_, err = openTunnel(t, third, otherID)
	require.ErrorContains(t, err, "128 for role client")
	_, err = openTunnel(t, r.dial(tlsconf.RoleAdmin, "ops"), otherID)
	require.NoError(t, err)

	require.NoError(t, last.CloseSend())
	_, err = last.Recv()
	require.ErrorIs(t, err, io.EOF)
	_, err = openTunnel(t, third, otherID)
	require.NoError(t, err)
}

// A reset would end the whole kubectl port-forward of an operator who has forgotten the certificate.
func TestAFailedHandshakeEndsWithoutAReset(t *testing.T) {
	conn, err := net.Dial("tcp", start(t).addr)
	require.NoError(t, err)
	defer conn.Close()
	_, err = conn.Write(make([]byte, 256<<10))
	require.NoError(t, err)
	_, err = drainConn(conn)
	require.NoError(t, err)
}
