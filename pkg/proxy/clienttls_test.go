package proxy_test

import (
	"crypto/tls"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/tlstest"
)

func TestAProxyThatAdmitsTLS12OffersNodesOnlyTLS13(t *testing.T) {
	t.Parallel()
	lis := testutil.Listen(t)
	defer lis.Close()
	c := conf(t, tlstest.NewCA(t, cluster), &node{addr: lis.Addr().String()})
	c.Listener.TLS = c.Upstream.TLS
	c.Listener.TLSMinVersion = "1.2"
	r := run(t, c)

	// A client's handshake comes first, in case it changes something that both sides share.
	old := tlstest.Trusting(t, c.Listener.TLS.CAFile)
	old.MaxVersion = tls.VersionTLS12
	_, err := tls.Dial("tcp", r.Addr(), old)
	require.ErrorContains(t, err, "handshake failure", "TLS 1.2 is admitted, but the client still needs a certificate")

	for range 2 {
		conn, err := lis.Accept()
		require.NoError(t, err)
		var offered []uint16
		require.Error(t, tls.Server(conn, &tls.Config{GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			offered = hello.SupportedVersions
			return nil, errors.New("the hello is enough")
		}}).Handshake())
		require.NoError(t, conn.Close())
		require.Equal(t, []uint16{tls.VersionTLS13}, offered)
	}
}
