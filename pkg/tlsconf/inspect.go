package tlsconf

import (
	"crypto/x509"
	"fmt"
	"slices"
	"time"
)

// Report describes a certificate and its problems.
type Report struct {
	Cert     *x509.Certificate
	CA       bool
	Identity Identity // for a CA only the cluster, which may be empty
	// Problems are the reasons why peers would refuse the certificate, or the certificates that it signed.
	Problems []string
}

// Inspect reports on the certificates in a PEM file. The file has either CAs, or the certificate
// of a holder followed by intermediates. Unless caFile is empty, Inspect also checks whether a CA
// in it vouches for them. It fails only if it cannot read the files; problems with a certificate
// are in its report.
func Inspect(file, caFile string, now time.Time) ([]Report, error) {
	return Mapping{}.Inspect(file, caFile, now)
}

// Inspect is like the function [Inspect], for peers that have this mapping.
func (m Mapping) Inspect(file, caFile string, now time.Time) ([]Report, error) {
	certs, err := parseFile("certificate file", file)
	if err != nil {
		return nil, err
	}
	var roots []*x509.Certificate
	if caFile != "" {
		roots, err = parseFile("CA file", caFile)
		if err != nil {
			return nil, err
		}
	}
	reports := make([]Report, len(certs))
	for i, c := range certs {
		reports[i] = m.inspect(c, now)
		if caFile != "" {
			reports[i].checkChain(certs, roots, now)
		}
	}
	return reports, nil
}

func parseFile(label, path string) ([]*x509.Certificate, error) {
	certs, fileErr := readCertificates(label, path, "certificate")
	if fileErr != nil {
		return nil, fileErr
	}
	return certs, nil
}

func (m Mapping) inspect(c *x509.Certificate, now time.Time) Report {
	r := Report{Cert: c, CA: c.IsCA}
	problem := func(format string, args ...any) { r.Problems = append(r.Problems, fmt.Sprintf(format, args...)) }
	switch {
	case now.Before(c.NotBefore):
		problem("it is not valid before %s", c.NotBefore.UTC().Format(time.RFC3339))
	case now.After(c.NotAfter):
		problem("it expired at %s", c.NotAfter.UTC().Format(time.RFC3339))
	}
	if c.IsCA {
		r.Identity.Cluster = clusterOf(c)
		if c.KeyUsage != 0 && c.KeyUsage&x509.KeyUsageCertSign == 0 {
			problem("it may not sign certificates (key usage)")
		}
		return r
	}
	id, err := m.identityOf(c)
	if err != nil {
		problem("%s", err.(*IdentityError).Reason) //nolint:errorlint,forcetypeassert // IdentityOf's only error type
		return r
	}
	r.Identity = id
	hasUsage := func(usage x509.ExtKeyUsage) bool {
		return slices.Contains(c.ExtKeyUsage, usage) || slices.Contains(c.ExtKeyUsage, x509.ExtKeyUsageAny) ||
			len(c.ExtKeyUsage) == 0 && len(c.UnknownExtKeyUsage) == 0
	}
	if !hasUsage(x509.ExtKeyUsageClientAuth) {
		problem("its extended key usage lacks client authentication, which every role needs")
	}
	if id.Role == RoleStorage && !hasUsage(x509.ExtKeyUsageServerAuth) {
		problem("its extended key usage lacks server authentication, which role %s needs", id.Role)
	}
	return r
}

// checkChain adds a problem if none of roots vouches for the certificate.
func (r *Report) checkChain(sent, roots []*x509.Certificate, now time.Time) {
	if now.Before(r.Cert.NotBefore) || now.After(r.Cert.NotAfter) {
		now = r.Cert.NotAfter // that problem is reported already; look for others
	}
	chains, err := r.Cert.Verify(x509.VerifyOptions{
		Roots: poolOf(roots), Intermediates: poolOf(sent),
		CurrentTime: now, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny},
	})
	if err != nil {
		r.Problems = append(r.Problems, fmt.Sprintf("it cannot be verified with the given CAs: issued by %q: %v", r.Cert.Issuer, err))
		return
	}
	chain := chains[0]
	if c := clusterOf(chain[len(chain)-1]); c != "" && r.Identity.Cluster != "" && c != r.Identity.Cluster {
		r.Problems = append(r.Problems, fmt.Sprintf("it belongs to cluster %q, but its CA belongs to cluster %q", r.Identity.Cluster, c))
	}
}

// Uses returns what the holder of a certificate with the role may do and where, one line each.
func (r Role) Uses() []string {
	switch r {
	case RoleStorage:
		return []string{
			"listen as a node (RPC port: gRPC and Raft), under this name",
			"speak Raft and gRPC to other nodes, join the cluster",
		}
	case RoleProxy:
		return []string{
			"speak gRPC to nodes for clients that it names; never Raft",
			"listen for clients, if in the tls block of a proxy's listener",
		}
	case RoleClient:
		return []string{"produce and consume, at a node's RPC port or a proxy's listener with TLS"}
	case RoleAdmin:
		return []string{
			"operate nodes at their RPC port (logd members, operator, keyring)",
			"produce and consume, like a client",
		}
	}
	return nil
}
