package config

// ACL names the casbin files. Without a policy, the roles in certificates decide alone.
type ACL struct {
	// The casbin model. Empty: the built-in one.
	Model string `hcl:"model,optional"`
	// The casbin policy. Empty: none.
	Policy string `hcl:"policy,optional"`
	// A name that a consume.group rule gives to some principals is always closed to the others. This setting is for the
	// remaining names of cursors, queues and Kafka's groups. "enforce": each needs such a rule too. "warn": the log and logd
	// status list the rules that "enforce" would need. Empty or "off": a permission on a topic covers them. Use the same value
	// on all nodes.
	ConsumerNames string `hcl:"consumer_names,optional" reload:"yes"`
}

func (v *validator) acl(a ACL) {
	_, hasBlock := v.origins["acl"]
	checksNames := a.ConsumerNames == "warn" || a.ConsumerNames == "enforce"
	switch {
	case a.Policy != "":
	case hasBlock || a.Model != "":
		v.add("acl.policy", "required: the file of rules. Without an acl block, roles decide alone")
	case checksNames:
		v.add("acl.consumer_names", "%q needs acl.policy, whose rules give names to principals", a.ConsumerNames)
	}
	if a.ConsumerNames != "" {
		v.oneOf("acl.consumer_names", a.ConsumerNames, "off", "warn", "enforce")
	}
}
