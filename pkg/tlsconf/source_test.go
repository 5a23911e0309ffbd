package tlsconf_test

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil/tlstest"
	"github.com/logd-io/logd/pkg/tlsconf"
)

func TestAnIntermediateCAThatExpiresFirstIsTheOneToWatch(t *testing.T) {
	root := tlstest.NewCA(t, "prod")
	files := root.Sign(t, &x509.Certificate{
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign, Subject: pkix.Name{CommonName: "root"},
		NotBefore: time.Now().Add(-time.Minute), NotAfter: time.Now().Add(48 * time.Hour),
	})
	root.CertFile, root.KeyFile = files.Cert, files.Key // unlike logd's own CA, this one may have intermediates
	intermediate := root.Sign(t, &x509.Certificate{IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign, Subject: pkix.Name{CommonName: "between"}})
	root.CertFile, root.KeyFile = intermediate.Cert, intermediate.Key
	leaf := root.Sign(t, &x509.Certificate{Subject: pkix.Name{CommonName: "alice"}})
	read := func(file string) []byte {
		b, err := os.ReadFile(file)
		require.NoError(t, err)
		return b
	}
	require.NoError(t, os.WriteFile(leaf.Cert, slices.Concat(read(leaf.Cert), read(intermediate.Cert)), 0o600))
	leaf.CA = files.Cert
	source, err := tlsconf.Load(leaf)
	require.NoError(t, err)
	_, ca := source.Certificates()
	require.Equal(t, "between", ca.Subject.CommonName)
}
