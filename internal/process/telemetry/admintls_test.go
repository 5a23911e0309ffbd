package telemetry_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/process/telemetry"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/tlstest"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// newTLSClient returns a client for a TLS admin port, which reuses its connection if it can. It presents
// cert, whichever CAs the server asks for; nil: no certificate.
func newTLSClient(t *testing.T, cert *tls.Certificate) *http.Client {
	t.Helper()
	tr := &http.Transport{TLSClientConfig: &tls.Config{
		InsecureSkipVerify: true, // the test checks only how the server treats the client
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			if cert == nil {
				return new(tls.Certificate), nil
			}
			return cert, nil
		},
	}}
	t.Cleanup(tr.CloseIdleConnections)
	return &http.Client{Transport: tr, Timeout: 20 * time.Second}
}

func fetchWith(t *testing.T, c *http.Client, url string) (int, string, error) {
	t.Helper()
	page, err := testutil.Fetch(t.Context(), c, url)
	if page.Code != 0 {
		require.NoError(t, err, "a response that has begun arrives completely")
	}
	return page.Code, page.Body, err
}

// From another machine, an admin sees everything. Other valid certificates give the same access as none.
// An invalid certificate gives no access.
func TestAdminTLSFromElsewhere(t *testing.T) {
	ca := tlstest.NewCA(t, "test")
	addr := startAdminAt(t, net.JoinHostPort(nonLoopbackIP(t), "0"), telemetry.AdminOptions{TLS: ca.Source(t, tlsconf.RoleStorage, "n1"), Profiling: true})
	slow, err := net.Dial("tcp", addr)
	require.NoError(t, err)
	defer slow.Close()
	_, err = slow.Write([]byte{0x16, 0x03})
	require.NoError(t, err)

	spiffe := func(s string) []*url.URL {
		u, err := url.Parse(s)
		require.NoError(t, err)
		return []*url.URL{u}
	}
	root := spiffe("spiffe://test/admin/root")
	auth := []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	pair := func(f tlsconf.Files) *tls.Certificate {
		c := tlstest.KeyPair(t, f)
		return &c
	}
	role := func(r tlsconf.Role) *tls.Certificate { return pair(ca.Files(t, r, "x")) }
	for name, tt := range map[string]struct {
		cert *tls.Certificate
		code int // for the protected paths; 0: the handshake fails
	}{
		"no certificate": {nil, 403},
		"client":         {role(tlsconf.RoleClient), 403},
		"proxy":          {role(tlsconf.RoleProxy), 403},
		"storage":        {role(tlsconf.RoleStorage), 403},
		"admin":          {role(tlsconf.RoleAdmin), 200},
		"admin of another cluster, by the same CA": {pair(ca.Sign(t, &x509.Certificate{URIs: spiffe("spiffe://other/admin/root"), ExtKeyUsage: auth})), 403},
		"two roles":  {pair(ca.Sign(t, &x509.Certificate{URIs: append(spiffe("spiffe://test/client/root"), root...), ExtKeyUsage: auth})), 403},
		"another CA": {pair(tlstest.NewCA(t, "test").Files(t, tlsconf.RoleAdmin, "root")), 0},
		"expired": {pair(ca.Sign(t, &x509.Certificate{
			URIs: root, ExtKeyUsage: auth, NotBefore: time.Now().Add(-2 * time.Hour), NotAfter: time.Now().Add(-time.Hour),
		})), 0},
		"not valid yet": {pair(ca.Sign(t, &x509.Certificate{
			URIs: root, ExtKeyUsage: auth, NotBefore: time.Now().Add(time.Hour), NotAfter: time.Now().Add(2 * time.Hour),
		})), 0},
		"not for clients": {pair(ca.Sign(t, &x509.Certificate{URIs: root, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}})), 0},
	} {
		t.Run(name, func(t *testing.T) {
			c := newTLSClient(t, tt.cert)
			for _, path := range []string{"/healthz", "/readyz", "/metrics", "/api/status", "/debug/pprof/", "/nothing"} {
				code, body, err := fetchWith(t, c, "https://"+addr+path)
				switch {
				case tt.code == 0:
					require.Error(t, err, path)
				case path == "/healthz" || path == "/readyz" || path == "/metrics":
					require.NoError(t, err)
					require.Equal(t, 200, code, path)
				case tt.code == 200 && path == "/nothing":
					require.Equal(t, 404, code)
				default:
					require.NoError(t, err)
					require.Equal(t, tt.code, code, path)
				}
				if tt.code == 403 && code == 403 {
					require.Contains(t, body, "certificate of role admin")
				}
			}
		})
	}

	t.Run("plaintext", func(t *testing.T) {
		code, body, err := fetchWith(t, newTLSClient(t, nil), "http://"+addr+"/healthz")
		require.NoError(t, err)
		require.Equal(t, 400, code)
		require.Contains(t, body, "HTTPS")
	})
	t.Run("TLS 1.2", func(t *testing.T) {
		_, err := tls.Dial("tcp", addr, &tls.Config{InsecureSkipVerify: true, MaxVersion: tls.VersionTLS12})
		require.Error(t, err)
	})
	t.Run("another site's page in an operator's browser", func(t *testing.T) {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "https://"+addr+"/api/status", nil)
		require.NoError(t, err)
		req.Header.Set("Sec-Fetch-Site", "cross-site")
		res, err := newTLSClient(t, role(tlsconf.RoleAdmin)).Do(req)
		require.NoError(t, err)
		require.NoError(t, res.Body.Close())
		require.Equal(t, 403, res.StatusCode)
	})
	t.Run("half of a handshake", func(t *testing.T) {
		require.NoError(t, slow.SetReadDeadline(time.Now().Add(20*time.Second)))
		_, err := io.ReadAll(slow)
		require.NotErrorIs(t, err, os.ErrDeadlineExceeded, "the server did not close the connection")
	})
}

// A change of the CA also applies to existing connections.
func TestAdminTLSRotation(t *testing.T) {
	oldCA, newCA := tlstest.NewCA(t, "test"), tlstest.NewCA(t, "test")
	files := oldCA.Files(t, tlsconf.RoleStorage, "n1")
	oldCert, newCert := tlstest.KeyPair(t, oldCA.Files(t, tlsconf.RoleAdmin, "root")), tlstest.KeyPair(t, newCA.Files(t, tlsconf.RoleAdmin, "root"))
	source, err := tlsconf.Load(files)
	require.NoError(t, err)
	addr := startAdminAt(t, net.JoinHostPort(nonLoopbackIP(t), "0"), telemetry.AdminOptions{TLS: source})
	status := "https://" + addr + "/api/status"
	oldClient, newClient := newTLSClient(t, &oldCert), newTLSClient(t, &newCert)
	var serverCert []byte
	recordServerCert := func(c *http.Client) {
		c.Transport.(*http.Transport).TLSClientConfig.VerifyConnection = func(cs tls.ConnectionState) error {
			serverCert = cs.PeerCertificates[0].Raw
			return nil
		}
	}
	recordServerCert(oldClient)
	recordServerCert(newClient)
	code, _, err := fetchWith(t, oldClient, status)
	require.NoError(t, err)
	require.Equal(t, 200, code)
	first := serverCert
	_, _, err = fetchWith(t, newClient, status)
	require.Error(t, err)

	next := newCA.Files(t, tlsconf.RoleStorage, "n1")
	for from, to := range map[string]string{next.CA: files.CA, next.Cert: files.Cert, next.Key: files.Key} {
		text, err := os.ReadFile(from)
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(to, text, 0o600))
	}
	require.NoError(t, source.Reload())
	code, _, err = fetchWith(t, oldClient, status)
	require.NoError(t, err, "the existing connection stays open")
	require.Equal(t, 403, code)
	code, _, err = fetchWith(t, newClient, status)
	require.NoError(t, err)
	require.Equal(t, 200, code)
	require.NotEqual(t, first, serverCert, "the port presents its new certificate")
	oldClient.CloseIdleConnections()
	_, _, err = fetchWith(t, oldClient, "https://"+addr+"/healthz")
	require.Error(t, err)
}

// The commands work with an admin port that speaks TLS.
func TestAdminTLSCommands(t *testing.T) {
	ca := tlstest.NewCA(t, "test")
	source := ca.Source(t, tlsconf.RoleStorage, "n1")
	remote := startAdminAt(t, net.JoinHostPort(nonLoopbackIP(t), "0"), telemetry.AdminOptions{TLS: source})
	local := startAdminAt(t, "127.0.0.1:0", telemetry.AdminOptions{TLS: source})
	plain := startAdminAt(t, "127.0.0.1:0", telemetry.AdminOptions{})
	remotePlain := startAdminAt(t, net.JoinHostPort(nonLoopbackIP(t), "0"), telemetry.AdminOptions{})
	certs := func(f tlsconf.Files) cli.Certs { return cli.Certs{CACert: f.CA, Cert: f.Cert, Key: f.Key} }
	admin, client := certs(ca.Files(t, tlsconf.RoleAdmin, "root")), certs(ca.Files(t, tlsconf.RoleClient, "app"))
	other := certs(tlstest.NewCA(t, "test").Files(t, tlsconf.RoleAdmin, "root"))
	for name, tt := range map[string]struct {
		address string
		certs   cli.Certs
		wantErr string // part of the error; empty: the command succeeds
	}{
		"operator, from elsewhere":            {remote, admin, ""},
		"client, from elsewhere":              {remote, client, "role admin is needed"},
		"client, on the machine":              {local, client, ""},
		"certificate of another CA":           {local, other, "certificate"},
		"without certificates":                {local, cli.Certs{}, "-ca-cert"},
		"certificates, local plaintext port":  {plain, admin, ""},
		"certificates, remote plaintext port": {remotePlain, admin, "HTTP response to HTTPS"},
		"half of the files":                   {local, cli.Certs{CACert: admin.CACert, Cert: admin.Cert}, "needs all of"},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
			defer cancel()
			var st any
			a, err := (&cli.AdminConnect{Certs: tt.certs, Address: tt.address}).Open()
			if err == nil {
				err = a.Status(ctx, &st)
			}
			if tt.wantErr != "" {
				require.ErrorContains(t, err, tt.wantErr)
				return
			}
			require.NoError(t, err)
			require.Equal(t, "secret", st)
			require.NoError(t, a.Ready(ctx))
		})
	}
}
