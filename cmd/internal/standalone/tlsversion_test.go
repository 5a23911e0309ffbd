package standalone

import (
	"crypto/tls"
	"fmt"
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/credentials"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/tlstest"
	"github.com/logd-io/logd/pkg/tlsconf"
)

func TestTLS12IsForClientsButNotForTheNode(t *testing.T) {
	t.Parallel()
	files := tlstest.NewCA(t, "public").Files(t, tlsconf.RoleProxy, "server")
	f := newFixture(t, fmt.Sprintf(`
		kafka { listen = ["127.0.0.1:0"] }
		listener {
		  tls_min_version = "1.2"
		  tls {
		    cert_file = %q
		    key_file  = %q
		  }
		}`, files.Cert, files.Key)).start()
	token, err := Token(t.Context(), f.data, false)
	require.NoError(t, err)
	old := tlstest.Trusting(t, files.CA)
	old.MaxVersion = tls.VersionTLS12

	for _, hasHTTP2 := range []bool{false, true} {
		transport := &http.Transport{TLSClientConfig: old.Clone(), ForceAttemptHTTP2: hasHTTP2, DisableKeepAlives: true}
		f.await(&http.Client{Transport: transport}, "https://"+f.Addr()+"/v1/topics", token, http.StatusOK)
	}
	health := healthv1.NewHealthClient(testutil.Dial(t, f.Addr(), credentials.NewTLS(old)))
	_, err = health.Check(t.Context(), new(healthv1.HealthCheckRequest))
	require.NoError(t, err)
	kafka, err := tls.Dial("tcp", f.KafkaAddrs()[0], old)
	require.NoError(t, err)
	require.NoError(t, kafka.Close())

	for _, protocol := range []string{tlsconf.ALPNgRPC, tlsconf.ALPNRaft} {
		peer := old.Clone()
		peer.NextProtos = []string{protocol}
		_, err := tls.Dial("tcp", f.node.Addr(), peer)
		require.ErrorContains(t, err, "protocol version not supported", protocol)
	}
}
