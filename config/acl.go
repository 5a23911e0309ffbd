package config

// ACL names the casbin files. Without a policy, the roles in certificates decide alone.
type ACL struct {
	// The casbin model. Empty: the built-in one.
	Model string `hcl:"model,optional"`
	// The casbin policy. Empty: none.
	Policy string `hcl:"policy,optional"`
}
