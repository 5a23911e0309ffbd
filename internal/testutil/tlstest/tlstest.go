// Package tlstest makes certificate authorities and certificates for tests, in temporary
// directories.
//
// Except for Sign and SVID, it makes only what package tlsconf can make. They are for certificates that
// tlsconf would refuse to make.
package tlstest

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/pkg/tlsconf"
)

// CA is the certificate authority of one cluster.
type CA struct {
	Cluster           string
	CertFile, KeyFile string
}

// NewCA makes a CA for the cluster.
func NewCA(t testing.TB, cluster string) *CA {
	t.Helper()
	dir := t.TempDir()
	ca := &CA{Cluster: cluster, CertFile: filepath.Join(dir, "ca.pem"), KeyFile: filepath.Join(dir, "ca-key.pem")}
	require.NoError(t, tlsconf.CreateCA(tlsconf.CAParams{Cluster: cluster, CertFile: ca.CertFile, KeyFile: ca.KeyFile}))
	return ca
}

// Files makes a certificate that is also valid for localhost and 127.0.0.1.
func (ca *CA) Files(t testing.TB, role tlsconf.Role, name string) tlsconf.Files {
	t.Helper()
	dir := t.TempDir()
	f := tlsconf.Files{CA: ca.CertFile, Cert: filepath.Join(dir, name+".pem"), Key: filepath.Join(dir, name+"-key.pem")}
	require.NoError(t, tlsconf.CreateCert(tlsconf.CertParams{
		CAFile: ca.CertFile, CAKeyFile: ca.KeyFile,
		Identity: tlsconf.Identity{Cluster: ca.Cluster, Role: role, Name: name},
		DNS:      []string{"localhost"}, IPs: []net.IP{net.IPv4(127, 0, 0, 1)},
		CertFile: f.Cert, KeyFile: f.Key,
	}))
	return f
}

// Source makes a certificate and loads it.
func (ca *CA) Source(t testing.TB, role tlsconf.Role, name string) *tlsconf.Source {
	t.Helper()
	s, err := tlsconf.Load(ca.Files(t, role, name))
	require.NoError(t, err)
	return s
}

// Sign signs any certificate with the CA's private key, such as an expired one, or one without a role
// URI. It sets the serial number and the validity if they are missing. It does not check the
// certificate.
func (ca *CA) Sign(t testing.TB, tmpl *x509.Certificate) tlsconf.Files {
	t.Helper()
	if tmpl.SerialNumber == nil {
		tmpl.SerialNumber = big.NewInt(time.Now().UnixNano())
	}
	if tmpl.NotAfter.IsZero() {
		tmpl.NotBefore = time.Now().Add(-time.Minute)
		tmpl.NotAfter = time.Now().Add(time.Hour)
	}
	pair, err := tls.LoadX509KeyPair(ca.CertFile, ca.KeyFile)
	require.NoError(t, err)
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(t, err)
	der, err := x509.CreateCertificate(rand.Reader, tmpl, pair.Leaf, &key.PublicKey, pair.PrivateKey)
	require.NoError(t, err)
	keyDER, err := x509.MarshalPKCS8PrivateKey(key)
	require.NoError(t, err)
	dir := t.TempDir()
	f := tlsconf.Files{CA: ca.CertFile, Cert: filepath.Join(dir, "cert.pem"), Key: filepath.Join(dir, "key.pem")}
	write := func(path, kind string, der []byte) {
		require.NoError(t, os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600))
	}
	write(f.Cert, "CERTIFICATE", der)
	write(f.Key, "PRIVATE KEY", keyDER)
	return f
}

// SVID makes a certificate for a standard SPIFFE id. Like SPIRE, it puts a DNS name into the CN.
func (ca *CA) SVID(t testing.TB, id string) tlsconf.Files {
	t.Helper()
	u, err := url.Parse(id)
	require.NoError(t, err)
	return ca.Sign(t, &x509.Certificate{Subject: pkix.Name{CommonName: "localhost"}, DNSNames: []string{"localhost"}, URIs: []*url.URL{u}})
}

// KeyPair loads a certificate and its private key without the checks of tlsconf.
func KeyPair(t testing.TB, f tlsconf.Files) tls.Certificate {
	t.Helper()
	pair, err := tls.LoadX509KeyPair(f.Cert, f.Key)
	require.NoError(t, err)
	return pair
}
