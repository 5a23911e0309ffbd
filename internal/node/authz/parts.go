package authz

import (
	"slices"
	"strings"

	"github.com/casbin/casbin/v3/model"
)

// namedParts returns the parts of Consume and Produce whose names occur in a model or its rules. For any other part,
// casbin is asked about its parent instead. So files that name no part allow reading exactly where they allow Consume, whatever
// their matcher is.
func namedParts(m model.Model) (named actionSet) {
	for _, part := range slices.Concat(consumeParts, usesGroups, usesTransactions) {
		inText := func(s string) bool { return strings.Contains(s, part.String()) }
		inRule := func(rule []string) bool { return slices.ContainsFunc(rule, inText) }
		for _, section := range m {
			for _, kind := range section {
				if inText(kind.Value) || slices.ContainsFunc(kind.Policy, inRule) {
					named |= setOf(part)
				}
			}
		}
	}
	return named
}

// enforcePart decides about a part by the operator's model. A permission to the part or to its parent is
// enough, unless a rule denies either.
func (p *policy) enforcePart(q query) (allowed bool, _ error) {
	for _, q := range []query{q, {q.principal, q.object, q.action.parent()}} {
		ok, denied, err := p.enforce(q)
		if err != nil || denied {
			return false, err
		}
		allowed = allowed || ok
	}
	return allowed, nil
}
