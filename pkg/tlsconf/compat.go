package tlsconf

// This file keeps released names that have successors: see docs/promises.md.

import (
	"crypto/tls"
	"crypto/x509"
	"time"
)

// Open returns the configuration of a listener on which certificates are optional.
//
// Deprecated: Use [Source.OptionalAuthServer].
func (s *Source) Open() *tls.Config { return s.OptionalAuthServer() }

// Holds checks the peer of an established connection.
//
// Deprecated: Use [Source.VerifyPeer].
func (s *Source) Holds(cs tls.ConnectionState, allow ...Role) error {
	return s.VerifyPeer(cs, allow...)
}

// EndsSoon returns whether a certificate is due for renewal.
//
// Deprecated: Use [IsExpiringSoon].
func EndsSoon(c *x509.Certificate, now time.Time) bool { return IsExpiringSoon(c, now) }

// Foreign loads the files for a service outside the cluster.
//
// Deprecated: Use [LoadExternal].
func Foreign(files Files) (*x509.CertPool, tls.Certificate, error) { return LoadExternal(files) }

// Secret reads a file with a password.
//
// Deprecated: Use [ReadSecret].
func Secret(label, path string) ([]byte, error) { return ReadSecret(label, path) }
