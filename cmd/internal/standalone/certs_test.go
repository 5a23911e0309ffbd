package standalone

import (
	"crypto/x509"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/pkg/tlsconf"
)

const day = 24 * time.Hour

func newDir(t *testing.T) dir {
	d := dir(t.TempDir())
	require.NoError(t, os.Mkdir(d.generated(""), 0o700))
	return d
}

// renew renews the certificates, requires that all load, and returns the node's with its CA.
func renew(t *testing.T, d dir) (leaf, ca *x509.Certificate) {
	t.Helper()
	require.NoError(t, d.renewCertificates("node1"))
	for _, role := range []tlsconf.Role{tlsconf.RoleAdmin, tlsconf.RoleProxy, tlsconf.RoleStorage} {
		f := d.certificate(role)
		src, err := tlsconf.Load(tlsconf.Files{CA: f.CAFile, Cert: f.CertFile, Key: f.KeyFile})
		require.NoError(t, err)
		leaf, ca = src.Certificates()
	}
	return leaf, ca
}

func TestCertificatesOverDecades(t *testing.T) {
	d := newDir(t)
	renew(t, d) // the bubble's clock then goes back to the year 2000
	testutil.Bubble(t, func(t *testing.T) {
		trusts := func(ca, leaf *x509.Certificate) {
			roots := x509.NewCertPool()
			roots.AddCert(ca)
			_, err := leaf.Verify(x509.VerifyOptions{Roots: roots})
			require.NoError(t, err)
		}
		oldLeaf, oldCA := renew(t, d)
		for range 45 {
			time.Sleep(100 * day)
			leaf, ca := renew(t, d)
			trusts(oldCA, leaf)
			trusts(ca, oldLeaf)
			oldLeaf, oldCA = leaf, ca
		}
		time.Sleep(30 * 365 * day)
		renew(t, d)
	})
}

func TestBrokenCertificatesAreReplaced(t *testing.T) {
	d, other := newDir(t), newDir(t)
	renew(t, other)
	renew(t, d)
	intact := snapshot(t, string(d))
	renew(t, d)
	require.Equal(t, intact, snapshot(t, string(d)), "a restart on a full disk cannot write")
	for _, name := range []string{"ca.pem", "ca-key.pem", "storage.pem", "storage-key.pem"} {
		// A crash between a key and its certificate leaves a valid file that belongs to another pair.
		for _, text := range []string{"", testutil.ReadFile(t, other.generated(name))} {
			testutil.ReplaceFile(t, d.generated(name), text)
			renew(t, d)
		}
		require.NoError(t, os.Chmod(d.generated(name), 0o660))
		renew(t, d)
	}
}
