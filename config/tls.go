package config

import "github.com/logd-io/logd/internal/net/spiffe"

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

func (v *validator) spiffeRoles(rules []string) {
	if _, err := spiffe.Parse(rules); err != nil {
		v.add("spiffe_roles", "%v", err)
	}
}

// ACL names the casbin files. Without a policy, the roles in certificates decide alone.
type ACL struct {
	// The casbin model. Empty: the built-in one.
	Model string `hcl:"model,optional"`
	// The casbin policy. Empty: none.
	Policy string `hcl:"policy,optional"`
}
