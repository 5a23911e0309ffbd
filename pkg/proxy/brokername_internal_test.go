package proxy

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"net"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTheAdvertisedHostIsInTheCertificate(t *testing.T) {
	t.Parallel()
	certificate := func(hosts ...string) *x509.Certificate {
		leaf := &x509.Certificate{Subject: pkix.Name{CommonName: "common.example"}}
		for _, host := range hosts {
			if ip := net.ParseIP(host); ip != nil {
				leaf.IPAddresses = append(leaf.IPAddresses, ip)
			} else {
				leaf.DNSNames = append(leaf.DNSNames, host)
			}
		}
		return leaf
	}
	for name, c := range map[string]struct {
		leaf                          *x509.Certificate
		local, serverName, listenHost string
		want                          string // empty: the local address, which the certificate lacks
	}{
		"the address first":           {certificate("a.example", "10.0.0.1"), "10.0.0.1", "a.example", "a.example", "10.0.0.1"},
		"an IPv6 address":             {certificate("fd00::1"), "fd00::1", "", "", "fd00::1"},
		"the client's name":           {certificate("a.example", "b.example"), "10.0.0.1", "b.example", "a.example", "b.example"},
		"a wildcard":                  {certificate("*.example"), "10.0.0.1", "b.example", "", "b.example"},
		"a wildcard covers one label": {certificate("*.example"), "10.0.0.1", "a.b.example", "", ""},
		"a wildcard is no name":       {certificate("*.example"), "10.0.0.1", "", "", ""},
		"the listener's name":         {certificate("*.example"), "10.0.0.1", "", "a.example", "a.example"},
		"a name that may lead astray": {certificate("a.example"), "10.0.0.1", "alias.example", "other.example", ""},
		"all interfaces":              {certificate("0.0.0.0"), "10.0.0.1", "", "0.0.0.0", ""},
		"localhost":                   {certificate("localhost"), "127.0.0.1", "", "", "localhost"},
		"localhost from afar":         {certificate("localhost"), "10.0.0.1", "", "", ""},
		"another loopback address":    {certificate("localhost"), "127.0.0.2", "", "127.0.0.2", ""},
		"only a common name":          {certificate(), "10.0.0.1", "common.example", "", "common.example"},
		"DNS names replace that":      {certificate("a.example"), "10.0.0.1", "common.example", "", ""},
	} {
		host, isCertified := clientRoute{net.ParseIP(c.local), c.serverName, c.listenHost}.hostIn(c.leaf)
		require.Equal(t, c.want != "", isCertified, name)
		if isCertified {
			require.Equal(t, c.want, host, name)
		} else {
			require.Equal(t, c.local, host, name)
		}
	}
}
