package authz

import (
	"slices"

	"github.com/casbin/casbin/v3/constant"
	"github.com/casbin/casbin/v3/model"
)

// Manage deletes records, and is newer than many policies. So only a rule that spells it out grants it: a role does
// not, nor a pattern of actions, nor a model that allows whatever is not denied.

var backupMethods = []string{"/node.v1.Node/PlanBackupPages", "/node.v1.Node/FetchBackupPages"}

// needsManage returns whether a call through a proxy needs Manage beside the action of the method's rule.
func needsManage(method string, r rule) bool {
	return slices.Contains(backupMethods, method) || slices.Equal(r.actions, manages)
}

// canManage returns whether both the proxy and the principal of a call have Manage on the object. A proxy chooses the
// principal that it names, so the principal's permission alone would be that of every gateway.
func (v *version) canManage(c Caller, object string) bool {
	return c.Proxied && v.policy.isManager(c.Principal, object) && v.policy.isManager(c.Name, object)
}

// isManager returns whether a rule grants Manage to the name, and none denies it. p may be nil.
func (p *policy) isManager(name, object string) bool {
	return p != nil && p.managers != nil && p.isAllowed(name, object, Manage) && p.managers.isAllowed(name, object, Manage)
}

// managersModel returns a copy of m that allows only by the rules that spell out Manage, or nil if there are none.
func managersModel(m model.Model) model.Model {
	if isManageAGroup(m) {
		return nil
	}
	return spelledModel(m, Manage)
}

// spelledModel returns a copy of m that allows only by the rules that spell out an action, or nil if there are none.
func spelledModel(m model.Model, a Action) model.Model {
	action := ruleColumn(m, 2)
	named := slices.DeleteFunc(slices.Clone(m["p"]["p"].Policy), func(rule []string) bool {
		return action >= len(rule) || rule[action] != a.String()
	})
	if len(named) == 0 {
		return nil
	}
	m = m.Copy()
	m["p"]["p"].Policy = named
	m["e"]["e"].Value = constant.AllowOverrideEffect
	return m
}

// isManageAGroup returns whether the policy has its own meaning for the word, as in "g2, produce, manage".
func isManageAGroup(m model.Model) bool {
	if sameAction.MatchString(m["m"]["m"].Value) {
		return false
	}
	for _, kind := range m["g"] {
		for _, link := range kind.Policy {
			if slices.Contains(link, Manage.String()) {
				return true
			}
		}
	}
	return false
}
