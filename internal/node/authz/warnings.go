package authz

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/casbin/casbin/v3/constant"
	"github.com/casbin/casbin/v3/model"
)

// Warnings returns warnings about probable mistakes in valid files, as used on the node with that name. The rules in the
// files apply despite the warnings.
func Warnings(f Files, node string) (doubts []string) {
	src, err := f.read()
	if err != nil {
		return nil
	}
	p, err := f.compile(src)
	if err != nil {
		return nil
	}
	if len(p.index["*"]) > 0 {
		doubts = append(doubts, fmt.Sprintf("%s: a rule for the principal * allows nothing: only the object may be *; "+
			"name each principal, or a group of them (g, <name>, <group>)", f.Policy))
	}
	if !p.isAllowed(node, everything, Join) {
		doubts = append(doubts, fmt.Sprintf("%s: no rule lets this node, %s, join: the other nodes refuse it; add p, %s, *, join", f.Policy, node, node))
	}
	if pattern := ineffectivePattern(p.enforcer.GetModel()); pattern != "" {
		doubts = append(doubts, fmt.Sprintf("%s: the rule for %q matches no topic: replace r.obj == p.obj with keyMatch(r.obj, p.obj) in %s",
			f.Policy, pattern, f.Model))
	}
	if rule, why := ineffectiveRule(p.enforcer.GetModel()); rule != nil {
		doubts = append(doubts, fmt.Sprintf("%s: the rule %q has no effect: %s", f.Policy, "p, "+strings.Join(rule, ", "), why))
	}
	if isManageAGroup(p.enforcer.GetModel()) {
		doubts = append(doubts, fmt.Sprintf("%s: a g line has the word manage, so no rule grants that action: rename it there", f.Policy))
	}
	return doubts
}

// sameAction matches the condition in a casbin matcher that the rule's action equals the request's action.
var sameAction = regexp.MustCompile(`(^|&&)\s*(r_act\s*==\s*p_act|p_act\s*==\s*r_act)\s*($|&&)`)

// ineffectiveRule returns the first rule that the model ignores because of its action or its effect, and the reason.
func ineffectiveRule(m model.Model) (rule []string, why string) {
	matcher, columns := m["m"]["m"].Value, m["p"]["p"].Tokens
	action := slices.Index(columns, "p_act")
	effect := slices.Index(columns, "p_eft")
	if strings.Count(matcher, "p_act") != 1 || !sameAction.MatchString(matcher) {
		action = -1 // the model may have patterns or groups of actions
	}
	for _, rule := range m["p"]["p"].Policy {
		switch {
		case action >= 0 && !isAction(rule[action]):
			return rule, "the actions are " + actionList()
		case effect < 0:
		case rule[effect] != "allow" && rule[effect] != "deny":
			return rule, "the effects are allow and deny"
		case rule[effect] == "deny" && m["e"]["e"].Value == constant.AllowOverrideEffect:
			return rule, "add && !some(where (p.eft == deny)) to the model's policy_effect"
		}
	}
	return nil, ""
}
