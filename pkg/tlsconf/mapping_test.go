package tlsconf_test

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil/tlstest"
	"github.com/logd-io/logd/pkg/tlsconf"
)

func TestMappedIdentities(t *testing.T) {
	ca := tlstest.NewCA(t, "prod")
	m, err := tlsconf.ParseMapping("prod", []string{"client=spiffe://d/admin/ui", "proxy=spiffe://d/*/*", "proxy=spiffe://prod/*/*"})
	require.NoError(t, err)
	for id, role := range map[string]tlsconf.Role{
		"spiffe://d/a-b/c": "proxy", "spiffe://d/a/b-c": "proxy", "spiffe://prod/a/b-c": "proxy", "spiffe://d/admin/ui": "client",
		"spiffe://e/a/b": "", "spiffe://d/a/b/c": "", "spiffe://d/a/": "", "spiffe://d/a/*": "", "spiffe://d/a/..": "",
		"spiffe://d/a/%62": "", "spiffe://d/a/b%2Fc": "", "spiffe://d/a/b?c": "", "spiffe://u@d/a/b": "",
	} {
		files := ca.SVID(t, id)
		_, err := tlsconf.Load(files)
		require.Error(t, err, "%s without a mapping", id)
		s, err := m.Load(files)
		if role == "" {
			require.ErrorAs(t, err, new(*tlsconf.IdentityError), id)
			continue
		}
		require.NoError(t, err)
		require.Equal(t, tlsconf.Identity{Cluster: "prod", Role: role, Name: id}, s.Identity())
		require.NotContains(t, s.Identity().MemberName(), "/")
	}

	s, err := m.Load(ca.Files(t, tlsconf.RoleClient, "alice"))
	require.NoError(t, err)
	require.Equal(t, "spiffe://prod/client/alice", s.Identity().String(), "a wildcard leaves a stated role")
	_, err = m.Load(ca.Sign(t, &x509.Certificate{Subject: pkix.Name{CommonName: "spiffe://d/a/b"}}))
	require.ErrorContains(t, err, "SPIFFE id as its CN")
}

func TestAMappedCertificateIsRenewedOnlyForItsOwnID(t *testing.T) {
	ca := tlstest.NewCA(t, "prod")
	m, err := tlsconf.ParseMapping("prod", []string{"proxy=spiffe://d/*"})
	require.NoError(t, err)
	s, err := m.Load(ca.SVID(t, "spiffe://d/web"))
	require.NoError(t, err)
	renew := func(id string) error {
		next := ca.SVID(t, id)
		require.NoError(t, os.Rename(next.Cert, s.Files().Cert))
		require.NoError(t, os.Rename(next.Key, s.Files().Key))
		return s.Reload()
	}
	require.NoError(t, renew("spiffe://d/web"))
	require.ErrorContains(t, renew("spiffe://d/bank"), "this process runs as")
}
