package tlsconf

import (
	"crypto/x509"
	"time"
)

// IsEndingSoon returns whether a certificate has expired or is in the last fifth of its life, or in its last
// seven days if that is shorter. Programs replace certificates that live for hours. People replace
// certificates that live for years, and need days for it.
func IsEndingSoon(c *x509.Certificate, now time.Time) bool {
	fifth := c.NotAfter.Sub(c.NotBefore) / 5
	return c.NotAfter.Sub(now) < min(fifth, endsSoon)
}

const endsSoon = 7 * 24 * time.Hour
