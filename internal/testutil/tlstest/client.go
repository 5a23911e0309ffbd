package tlstest

import (
	"crypto/tls"
	"crypto/x509"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// DialNode returns a connection to the node at addr with the certificate f. The connection ends with the test.
// The node must have that name, unless the name is empty.
func DialNode(t testing.TB, f tlsconf.Files, addr, name string) *grpc.ClientConn {
	t.Helper()
	src, err := tlsconf.Load(f)
	require.NoError(t, err)
	return testutil.Dial(t, "passthrough:///"+addr, credentials.NewTLS(src.Client(tlsconf.ALPNgRPC, tlsconf.RoleStorage, name)))
}

// Trusting returns the configuration of an ordinary TLS client that trusts the CA in that file.
func Trusting(t testing.TB, caFile string) *tls.Config {
	t.Helper()
	roots := x509.NewCertPool()
	require.True(t, roots.AppendCertsFromPEM([]byte(testutil.ReadFile(t, caFile))))
	return &tls.Config{RootCAs: roots}
}
