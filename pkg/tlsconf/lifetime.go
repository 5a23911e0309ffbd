package tlsconf

import (
	"crypto/x509"
	"time"
)

// IsExpiringSoon reports whether a certificate has expired or expires soon: within a fifth of its lifetime or within
// seven days, whichever is shorter. The fifth suits certificates that last hours, which programs renew. The seven days
// suit certificates that last years, which people need days to renew.
func IsExpiringSoon(c *x509.Certificate, now time.Time) bool {
	fifth := c.NotAfter.Sub(c.NotBefore) / 5
	return c.NotAfter.Sub(now) < min(fifth, maxExpiryWarning)
}

const maxExpiryWarning = 7 * 24 * time.Hour
