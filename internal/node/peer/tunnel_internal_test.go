package peer

import (
	"crypto/tls"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/logd-io/logd/internal/base/net/dial"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/tlstest"
	"github.com/logd-io/logd/pkg/tlsconf"
)

func TestATunnelLeadsOnlyToTheNamedNode(t *testing.T) {
	ca := tlstest.NewCA(t, "test")
	names, err := dial.New(dial.Config{})
	require.NoError(t, err)
	defer names.Close()
	c := &Client{cfg: Config{TLS: ca.Source(t, tlsconf.RoleStorage, "n1"), Names: names}}
	node, plain := testutil.Listen(t), testutil.Listen(t)
	conf := ca.Source(t, tlsconf.RoleStorage, "n2").Server([]string{tlsconf.ALPNgRPC}, tlsconf.RoleStorage, tlsconf.RoleAdmin)
	testutil.Serve(t, grpc.NewServer(grpc.Creds(credentials.NewTLS(conf))), node)
	testutil.Serve(t, grpc.NewServer(), plain)

	_, err = c.DialTunnel(t.Context(), "n2.00000002", plain.Addr().String())
	require.Error(t, err)
	_, err = c.DialTunnel(t.Context(), "n3.00000003", node.Addr().String())
	require.ErrorContains(t, err, "n2")

	conn, err := c.DialTunnel(t.Context(), "n2.00000002", node.Addr().String())
	require.NoError(t, err)
	defer conn.Close()
	caller := ca.Source(t, tlsconf.RoleAdmin, "ops").Client(tlsconf.ALPNgRPC, tlsconf.RoleStorage, "n2")
	require.NoError(t, tls.Client(conn, caller).HandshakeContext(t.Context()), "the handshake is left to the caller")
}
