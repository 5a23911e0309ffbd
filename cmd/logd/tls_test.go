package main

import (
	"bytes"
	"crypto/x509"
	"encoding/json"
	"net/url"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/testutil/tlstest"
	"github.com/logd-io/logd/pkg/tlsconf"
)

func TestTLSShow(t *testing.T) {
	ca, other := tlstest.NewCA(t, "prod"), tlstest.NewCA(t, "test")
	node := ca.Files(t, tlsconf.RoleStorage, "n1")
	uri := func(s string) []*url.URL {
		u, err := url.Parse(s)
		require.NoError(t, err)
		return []*url.URL{u}
	}
	for name, tc := range map[string]struct {
		file, ca    string
		want        []string
		wantProblem bool
	}{
		"a node's certificate": {file: node.Cert, ca: ca.CertFile, want: []string{
			"Role: storage\n", "Name: n1\n", "Cluster: prod\n", "(364 days left)", "speak Raft", "Peers: take it\n",
		}},
		"without -ca":            {file: node.Cert, want: []string{"Peers: accept it if they have its CA"}},
		"a client's certificate": {file: ca.Files(t, tlsconf.RoleClient, "web").Cert, ca: ca.CertFile, want: []string{"Role: client\n", "a proxy's listener with TLS"}},
		"a CA":                   {file: ca.CertFile, ca: ca.CertFile, want: []string{"==> CA ", "Cluster: prod\n", "sign certificates"}},
		"signed by another CA":   {file: node.Cert, ca: other.CertFile, wantProblem: true, want: []string{"REFUSED: it cannot be verified with the given CAs", "unknown authority"}},
		"expired": {wantProblem: true, want: []string{"REFUSED: it expired at"}, ca: ca.CertFile, file: ca.Sign(t, &x509.Certificate{
			URIs: uri("spiffe://prod/client/c"), NotBefore: time.Now().Add(-2 * time.Hour), NotAfter: time.Now().Add(-time.Hour),
		}).Cert},
		"not valid yet": {wantProblem: true, want: []string{"REFUSED: it is not valid before"}, file: ca.Sign(t, &x509.Certificate{
			URIs: uri("spiffe://prod/client/c"), NotBefore: time.Now().Add(time.Hour), NotAfter: time.Now().Add(2 * time.Hour),
		}).Cert},
		"no identity": {wantProblem: true, want: []string{"neither a role URI nor a CN"}, file: ca.Sign(t, &x509.Certificate{}).Cert},
		"a node's certificate without server usage": {wantProblem: true, want: []string{"lacks server authentication"}, file: ca.Sign(t, &x509.Certificate{
			URIs: uri("spiffe://prod/storage/n"), ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
		}).Cert},
		"a proxy's certificate without client usage": {wantProblem: true, want: []string{"lacks client authentication"}, file: ca.Sign(t, &x509.Certificate{
			URIs: uri("spiffe://prod/proxy/p"), ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
		}).Cert},
		"another cluster than its CA": {wantProblem: true, ca: ca.CertFile, want: []string{`belongs to cluster "test", but its CA belongs to cluster "prod"`},
			file: ca.Sign(t, &x509.Certificate{URIs: uri("spiffe://test/proxy/p")}).Cert},
	} {
		t.Run(name, func(t *testing.T) {
			var out bytes.Buffer
			err := tlsShow(&out, tc.file, tc.ca, tlsconf.Mapping{}, cli.Table)
			if tc.wantProblem {
				require.ErrorIs(t, err, cli.ErrReported)
			} else {
				require.NoError(t, err)
				require.NotContains(t, out.String(), "REFUSED")
			}
			for _, part := range tc.want {
				require.Contains(t, out.String(), part)
			}
			out.Reset()
			require.Equal(t, tc.wantProblem, tlsShow(&out, tc.file, tc.ca, tlsconf.Mapping{}, cli.JSON) != nil)
			var shown []certJSON
			require.NoError(t, json.Unmarshal(out.Bytes(), &shown))
			require.Len(t, shown, 1)
			require.Equal(t, tc.wantProblem, len(shown[0].Problems) > 0)
		})
	}
	require.ErrorContains(t, tlsShow(new(bytes.Buffer), node.Key, "", tlsconf.Mapping{}, cli.Table), "no certificate")
}
