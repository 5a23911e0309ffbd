package config

import "github.com/logd-io/logd/internal/base/net/spiffe"

// TLS names three PEM files, all or none. The process reads them again when they change.
type TLS struct {
	// The trusted CAs. List both while you replace one.
	CAFile string `hcl:"ca_file,optional"`
	// The process's own certificate, then any intermediate ones.
	CertFile string `hcl:"cert_file,optional"`
	// The private key. Its mode must be 0640 or stricter.
	KeyFile string `hcl:"key_file,optional"`
}

// IsZero returns whether nothing is set.
func (t TLS) IsZero() bool { return t == TLS{} }

// authentication checks how the clients of a listener prove their identity.
func (v *validator) authentication(l Listener) {
	if l.TLSMinVersion != "" {
		v.oneOf("listener.tls_min_version", l.TLSMinVersion, "1.2", "1.3")
	}
	v.issuers(l.JWT)
	switch {
	case l.AllowPlaintext && !l.TLS.IsZero():
		v.add("listener.allow_plaintext", "the listener also has a tls block: remove one of them")
	case l.AllowPlaintext && !l.HasTokens():
		v.add("listener.allow_plaintext", "needs token_file or a jwt block: without tokens, anyone who reaches the listener could read and write")
	case !l.HasTokens():
		v.tls("listener.tls", l.TLS, false)
	case !l.TLS.IsZero():
		v.required("listener.tls.cert_file", l.TLS.CertFile)
		v.required("listener.tls.key_file", l.TLS.KeyFile)
	case !l.AllowPlaintext:
		path := "listener.token_file"
		if l.TokenFile == "" {
			path = "listener.jwt." + l.JWT[0].Name
		}
		v.add(path, "tokens need a tls block in listener, or allow_plaintext = true behind a TLS load balancer")
	}
}

func (v *validator) spiffeRoles(rules []string) {
	if _, err := spiffe.Parse(rules); err != nil {
		v.add("spiffe_roles", "%v", err)
	}
}
