package server

import (
	"crypto/tls"
	"io"
	"net"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/logd-io/logd/internal/testutil/tlstest"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// If this test fails after an upgrade of Go, crypto/tls copies the certificates or still needs them.
func TestAConnectionWorksWithoutItsCertificates(t *testing.T) {
	ca := tlstest.NewCA(t, "test")
	near, far := net.Pipe()
	defer near.Close()
	defer far.Close()
	node := tls.Server(near, ca.Source(t, tlsconf.RoleStorage, "node").Server([]string{tlsconf.ALPNgRPC}, tlsconf.RoleProxy))
	proxy := tls.Client(far, ca.Source(t, tlsconf.RoleProxy, "proxy").Client(tlsconf.ALPNgRPC, "", ""))
	var client errgroup.Group
	client.Go(func() error { _, err := io.CopyN(proxy, proxy, 1); return err })
	require.NoError(t, node.HandshakeContext(t.Context()))

	dropCertificates(node.ConnectionState())
	state := node.ConnectionState()
	require.Nil(t, state.PeerCertificates[0])
	require.Nil(t, state.VerifiedChains[0][0])

	b := []byte{7}
	_, err := node.Write(b)
	require.NoError(t, err)
	_, err = io.ReadFull(node, b)
	require.NoError(t, err)
	require.NoError(t, client.Wait())
}
