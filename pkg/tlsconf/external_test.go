package tlsconf_test

import (
	"crypto/x509"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil/tlstest"
	"github.com/logd-io/logd/pkg/tlsconf"
)

func TestForeign(t *testing.T) {
	ca, other := tlstest.NewCA(t, "prod"), tlstest.NewCA(t, "elsewhere")
	good := ca.Files(t, tlsconf.RoleClient, "c")
	roots, cert, err := tlsconf.LoadExternal(good)
	require.NoError(t, err)
	require.NotNil(t, roots)
	require.NotEmpty(t, cert.Certificate)

	mixed := good
	mixed.CA = other.Files(t, tlsconf.RoleClient, "c").CA
	_, _, err = tlsconf.LoadExternal(mixed)
	require.NoError(t, err, "the service may have a different CA than our certificate")

	nameless := ca.Sign(t, &x509.Certificate{})
	_, _, err = tlsconf.LoadExternal(nameless)
	require.NoError(t, err, "a foreign certificate needs no name")

	expired := ca.Sign(t, &x509.Certificate{NotBefore: time.Now().Add(-2 * time.Hour), NotAfter: time.Now().Add(-time.Hour)})
	_, _, err = tlsconf.LoadExternal(expired)
	require.ErrorContains(t, err, expired.Cert)
	require.ErrorContains(t, err, "has expired at")

	early := ca.Sign(t, &x509.Certificate{NotBefore: time.Now().Add(time.Hour), NotAfter: time.Now().Add(2 * time.Hour)})
	_, _, err = tlsconf.LoadExternal(early)
	require.ErrorContains(t, err, "not valid before")

	open := ca.Files(t, tlsconf.RoleClient, "d")
	require.NoError(t, os.Chmod(open.Key, 0o644))
	open.CA = open.Key
	_, _, err = tlsconf.LoadExternal(open)
	require.ErrorContains(t, err, "0644")
	require.ErrorContains(t, err, "no CA certificate", "the error lists all problems")
	var file *tlsconf.FileError
	require.ErrorAs(t, err, &file)
}

func TestSecret(t *testing.T) {
	path := filepath.Join(t.TempDir(), "password")
	require.NoError(t, os.WriteFile(path, []byte("p"), 0o600))
	for mode, fine := range map[os.FileMode]bool{0o600: true, 0o640: true, 0o660: false, 0o644: false, 0o666: false} {
		require.NoError(t, os.Chmod(path, mode))
		text, err := tlsconf.ReadSecret("password file", path)
		if fine {
			require.NoError(t, err, mode)
			require.Equal(t, "p", string(text))
			continue
		}
		var file *tlsconf.FileError
		require.ErrorAs(t, err, &file, mode)
		require.ErrorContains(t, err, "password file has mode")
		require.ErrorContains(t, err, "defaultMode: 0440")
	}
}
