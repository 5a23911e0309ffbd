package cli

import (
	"math/rand/v2"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil/tlstest"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/tlsconf"
)

func TestAddressAndCredentialsChooseTheTransport(t *testing.T) {
	for _, tc := range []struct {
		address, token, want string
		isTLS                bool
	}{
		{SidecarOrNode, "t", Sidecar, false},
		{"localhost:1", "t", "localhost:1", false},
		{"[::1]:1", "t", "[::1]:1", false},
		{"unix:///run/logd", "t", "unix:///run/logd", false},
		{"logd:1", "", "logd:1", false},
		{"logd:1", "t", "logd:1", true},
		{"http:1", "t", "http:1", true},
		{"http://logd:1/", "t", "logd:1", false},
		{"HTTPS://logd", "", "logd:443", true},
	} {
		address, conf, err := new(Connect).transport(tc.address, tc.token != "")
		require.NoError(t, err)
		require.Equal(t, tc.want, address)
		require.Equal(t, tc.isTLS, conf != nil, tc)
	}
	address, _, _ := (&Connect{Certs: Certs{Cert: "admin.pem"}}).transport(SidecarOrNode, false)
	require.Equal(t, Node, address)
}

func FuzzSplitScheme(f *testing.F) {
	parts, r := []string{"", "http://", "https://", "unix://", "a", "[::1]", ":1", "/", "@", "?"}, rand.New(rand.NewPCG(1, 2))
	for range 200 {
		f.Add(parts[r.IntN(4)] + parts[r.IntN(len(parts))] + parts[r.IntN(len(parts))])
	}
	f.Fuzz(func(t *testing.T, address string) {
		if _, rest, err := splitScheme(address); err == nil {
			_, err = client.Target(rest)
			require.NoError(t, err)
		}
	})
}

func TestANewConnectionKeepsTheCertificateIfItsFilesAreGone(t *testing.T) {
	files := tlstest.NewCA(t, "test").Files(t, tlsconf.RoleAdmin, "you")
	certs := Certs{CACert: files.CA, Cert: files.Cert, Key: files.Key}
	connect := &Connect{Certs: certs}
	loaded, err := connect.TLS()
	require.NoError(t, err)
	require.NoError(t, os.Remove(files.Key))

	again, err := connect.TLS()
	require.NoError(t, err)
	require.Same(t, loaded, again)
	_, err = (&Connect{Certs: certs}).TLS()
	require.Error(t, err)
}
