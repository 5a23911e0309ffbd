package tlsconf

import (
	"crypto/x509"
	"fmt"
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

// TimeLeft describes how long a certificate with the given end stays valid, such as "30 days left" or "expired". It
// rounds down.
func TimeLeft(notAfter, now time.Time) string {
	const day = 24 * time.Hour
	switch left := notAfter.Sub(now); {
	case left <= 0:
		return "expired"
	case left < 2*time.Hour:
		return fmt.Sprintf("%d min left", left/time.Minute)
	case left < 2*day:
		return fmt.Sprintf("%d hours left", left/time.Hour)
	default:
		return fmt.Sprintf("%d days left", left/day)
	}
}
