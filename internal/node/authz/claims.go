package authz

import (
	"regexp"
	"slices"
	"strings"

	"github.com/casbin/casbin/v3/model"
	"github.com/casbin/casbin/v3/util"

	"github.com/logd-io/logd/internal/wire/record"
)

// A rule that spells out Group claims its names, on the topics that a holder of the rule may read. With the rules
//
//	p, shop, orders, consume
//	p, shop, billing*, consume.group
//
// others need such a rule too before they use the cursor "billing" of orders, or the Kafka group "billing" at all. A rule for
// * claims nothing, or the rule for one Kafka client would lock everyone else out of their cursors.

// claims are the rules of a policy that claim names.
type claims struct {
	rules []claim
	only  *policy // has no other rules
	// isPlain says that the model matches an object as a name or a prefix. Casbin, which is slow, is then asked only about
	// the rules that fit a name.
	isPlain bool
	known   decisions // whether a name, in place of the principal, is claimed on a topic
}

// claim is one rule.
type claim struct {
	pattern string
	holders []string // those of the policy's subjects to which the rule may apply
}

// plainObjectTest matches the ways in which the manual's models test the object.
var plainObjectTest = regexp.MustCompile(`\bkeyMatch\(\s*r_obj\s*,\s*p_obj\s*\)|\br_obj\s*==\s*p_obj\b`)

// compileClaims returns the claims among the rules of owners, a result of spelledModel. It returns nil if there are none.
func (f Files) compileClaims(owners model.Model, subjects []string) (_ *claims, err error) {
	subject, object := ruleColumn(owners, 0), ruleColumn(owners, 1)
	m := owners.Copy()
	m["p"]["p"].Policy = slices.DeleteFunc(m["p"]["p"].Policy, func(rule []string) bool {
		return max(subject, object) >= len(rule) || rule[object] == everything
	})
	if len(m["p"]["p"].Policy) == 0 {
		return nil, nil
	}
	c := &claims{isPlain: !strings.Contains(plainObjectTest.ReplaceAllString(m["m"]["m"].Value, ""), "r_obj")}
	members := membersOf(m)
	for _, rule := range m["p"]["p"].Policy {
		c.rules = append(c.rules, claim{pattern: rule[object], holders: holdersOf(rule[subject], subjects, members)})
	}
	c.only, err = f.newPolicy(m)
	return c, err
}

// subjectsOf returns the sorted names, groups and patterns that have rules or are members of a group.
func subjectsOf(m model.Model) (subjects []string) {
	column := ruleColumn(m, 0)
	for _, rule := range m["p"]["p"].Policy {
		if column < len(rule) {
			subjects = append(subjects, rule[column])
		}
	}
	for _, members := range membersOf(m) {
		subjects = append(subjects, members...)
	}
	slices.Sort(subjects)
	return slices.Compact(subjects)
}

// membersOf returns the direct members of each group of the policy.
func membersOf(m model.Model) map[string][]string {
	members := map[string][]string{}
	for _, kind := range m["g"] {
		for _, link := range kind.Policy {
			members[link[1]] = append(members[link[1]], link[0])
		}
	}
	return members
}

// holdersOf returns the subjects that a rule for the given one may cover. A team often has the rule for its names, while only
// some of its members may read a topic. A pattern such as sso:shop:* stands for all the principals that no rule names.
func holdersOf(subject string, subjects []string, members map[string][]string) (holders []string) {
	isListed := map[string]bool{}
	add := func(name string) {
		if !isListed[name] {
			isListed[name] = true
			holders = append(holders, name)
		}
	}
	for _, s := range subjects {
		if util.KeyMatch(s, subject) {
			add(s)
		}
	}
	for i := 0; i < len(holders); i++ { // the list grows, since groups may be members
		for _, member := range members[holders[i]] {
			add(member)
		}
	}
	return holders
}

// isClaimed returns whether a rule claims the name on the topic, which may be anyTopic.
func (p *policy) isClaimed(name, topic string) bool {
	c := p.claims
	if c == nil {
		return false
	}
	if claimed, known := c.known.cacheGet(query{name, topic, Group}); known {
		return claimed
	}
	isFinal := !p.arePatternsHeld()
	isClaimant := func(holder string) bool {
		mayRead := slices.ContainsFunc(consumeParts, func(a Action) bool { return p.isAllowed(holder, topic, a) })
		return mayRead && c.only.isAllowed(holder, name, Group) && p.isAllowed(holder, name, Group)
	}
	claimed := slices.ContainsFunc(c.rules, func(r claim) bool {
		return (!c.isPlain || util.KeyMatch(name, r.pattern)) && slices.ContainsFunc(r.holders, isClaimant)
	})
	if isFinal {
		c.known.cachePut(query{name, topic, Group}, claimed)
	}
	return claimed
}

// onlyLook lists the methods that name a consumer and leave it as it is. Claims do not refuse them, so that monitoring goes on.
var onlyLook = []string{
	"/log.v1.Jobs/Get", "/log.v1.Jobs/List", "/log.v1.Jobs/Find", "/log.v1.Groups/List", "/log.v1.Groups/Describe",
	"/node.v1.Kafka/ListGroups", "/node.v1.Kafka/DescribeGroups", "/node.v1.Kafka/FetchOffsets",
}

// touchesClaim returns whether a call may change a consumer whose name is claimed.
func (p *policy) touchesClaim(g Grant) bool {
	switch {
	case slices.Contains(onlyLook, g.method):
		return false
	case g.needs == setOf(Group): // a group is one over all topics
		return p.isClaimed(g.name, anyTopic)
	}
	// Whoever moves a queue's cursor among the dead letters decides which of its jobs run again.
	source, isDead := strings.CutSuffix(g.topic, record.DeadSuffix)
	return p.isClaimed(g.name, g.topic) || isDead && p.isClaimed(g.name, source)
}

// overridesClaims returns whether a manager of the topic rewinds, sets, purges or deletes a consumer. It could delete the whole
// topic anyway. Its reads and commits stay refused, since they would move another team's cursor by accident.
func (v *version) overridesClaims(g Grant) bool {
	deletesOffsets := g.method == "/node.v1.Kafka/DeleteOffsets" || g.method == "/node.v1.Kafka/DeleteGroups"
	if !deletesOffsets && !slices.Equal(rules[g.method].actions, managesConsumers) {
		return false
	}
	if g.needs == setOf(Group) { // the handler asks again for each of the group's cursors
		return v.canAny(g.caller, anyTopic, manages)
	}
	return v.canAny(g.caller, g.topic, manages)
}
