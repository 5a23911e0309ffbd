package authz

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/logd-io/logd/internal/wire/aclrule"
)

// Remedy says how the principal of the call can get an action that it lacks on a topic, which is empty if the caller may not learn it.
// In a call through a proxy, Admin stands for Manage.
func (g Grant) Remedy(topic string, a Action) string {
	return g.version.remedy(g.caller, cmp.Or(objectOf(topic, []Action{a}), anyTopic), a)
}

func (v *version) remedy(c Caller, object string, a Action) string {
	switch {
	case c.Proxied && slices.Contains(manages, a):
		return v.policy.adviseManage(c, object)
	case !c.Proxied && !possible[c.Role].has(a.parent()):
		return fmt.Sprintf("no rule can give %s to role %s; use a certificate of role admin, or call through a proxy with the permission manage", a, c.Role)
	}
	return v.policy.advise(query{c.principal(), object, a})
}

// adviseManage names the rule of the principal, that of its proxy, or both. p may be nil.
func (p *policy) adviseManage(c Caller, object string) string {
	ofPrincipal := query{c.Principal, object, Manage}
	ofProxy := query{c.Name, object, Manage}
	switch {
	case ofPrincipal == ofProxy, p.isManager(c.Name, object):
		return p.advise(ofPrincipal)
	case p.isManager(c.Principal, object):
		return p.advise(ofProxy)
	}
	return p.advise(ofPrincipal, ofProxy)
}

// advise names the rules that allow the queries, which have one object. p may be nil.
func (p *policy) advise(missing ...query) string {
	var lines, requests []string
	var hint string
	for _, q := range missing {
		hasPrincipalObject := q.action == ImpersonateAs && q.object != anyPrincipal
		// People paste these rules, so a name that is not known must not become *.
		switch {
		case !fitsRule(q.principal), hasPrincipalObject && !fitsRule(q.object):
			return "no rule is safe for such a name; choose one without *, braces, unprintable characters or outer spaces"
		case hasPrincipalObject:
		case q.action == ImpersonateAs:
			q.object = "PRINCIPAL"
			hint = "; put the name of its client in place of PRINCIPAL"
		case q.object == anyTopic && (q.action == Group || q.action == Transaction):
			q.object = "NAME"
			hint = "; put the group's name or the transactional id in place of NAME"
		case q.object == anyTopic:
			q.object = aclrule.SomeTopic
			hint = aclrule.NarrowHint
		}
		lines = append(lines, p.ruleFor(q))
		requests = append(requests, "("+q.columns()+")")
	}
	switch {
	case p == nil:
		return "only an acl policy can allow that, and the nodes have none: set acl { policy } with rules for all callers, and " + aclrule.Advice(lines) + hint
	case !p.takesPlainRules:
		return "the nodes' own acl model and its policy must allow " + strings.Join(requests, " and ") + hint
	case p.canDeny:
		return aclrule.Advice(lines) + ", and remove any rule that denies it" + hint
	}
	return aclrule.Advice(lines) + hint
}

// ruleFor returns the line of a policy that allows q. p may be nil.
func (p *policy) ruleFor(q query) string {
	if p != nil && p.canDeny {
		return "p, " + q.columns() + ", allow"
	}
	return "p, " + q.columns()
}

func (q query) columns() string {
	return csvField(q.principal) + ", " + csvField(q.object) + ", " + q.action.String()
}

// csvField keeps a name from adding columns to its rule.
func csvField(name string) string {
	if !strings.ContainsAny(name, `," `) {
		return name
	}
	return `"` + strings.ReplaceAll(name, `"`, `""`) + `"`
}

// fitsRule reports whether a rule with the name would be one line, and cover that name alone.
func fitsRule(name string) bool {
	isPrintable := utf8.ValidString(name) && !strings.ContainsFunc(name, func(r rune) bool { return !strconv.IsPrint(r) })
	return isPrintable && name == strings.TrimSpace(name) && !strings.ContainsAny(name, "*{}")
}

// showName quotes a name that could pass for a part of the message.
func showName(name string) string {
	if fitsRule(name) && name == csvField(name) {
		return name
	}
	return strconv.Quote(name)
}

// takesPlainRules tries whether the lines of ruleFor work under the model of p, whose text is given.
func (f Files) takesPlainRules(p *policy, model string) bool {
	samples := []query{{"ann", "orders", Produce}, {"bob", everything, Consume}}
	trial, err := f.compileRules(sources{model: model, policy: p.ruleFor(samples[0]) + "\n" + p.ruleFor(samples[1])})
	if err != nil || isManageAGroup(p.enforcer.GetModel()) {
		return false
	}
	return !slices.ContainsFunc(samples, func(q query) bool {
		return !trial.isAllowed(q.principal, anyTopic, q.action) || !trial.isAllowed(q.principal, "orders", q.action)
	})
}
