package config

// ACL names the casbin files. Without a policy, the roles in certificates decide alone.
type ACL struct {
	// The casbin model. Empty: the built-in one.
	Model string `hcl:"model,optional"`
	// The casbin policy. Empty: none.
	Policy string `hcl:"policy,optional"`
	// Whether cursors and queues belong to principals. "enforce": using or changing one also needs a rule that gives
	// consume.group on its name, and consume no longer includes Kafka's groups. "warn": nothing more is refused, and the
	// log and logd status list the rules that "enforce" would need. Empty or "off": a permission on a topic covers all its
	// cursors and queues. Use the same value on all nodes.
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
