package authz

import (
	"fmt"
	"slices"
	"strings"

	"github.com/casbin/casbin/v3/util"
)

// Under the built-in model, a principal that ends in * stands for all names that begin with the text before it, in a rule and
// as the member of a group.
//
// Releases up to v0.5.0 ignore such lines, and an upgrade must not give access unasked. So the lines are held back until an
// operator has confirmed the migration of that data. A node that waits for it serves no records, but does serve admins and peers.

// patternsOf returns the subjects that are patterns.
func patternsOf(subjects []string) []string {
	return slices.DeleteFunc(slices.Clone(subjects), func(s string) bool { return !strings.HasSuffix(s, "*") })
}

// namesOf returns the subjects whose rules apply to a principal under the built-in model: its name, the patterns that cover it,
// and their groups. enforcerMu is held.
func (p *policy) namesOf(principal string) (names []string, _ error) {
	for _, name := range slices.Concat([]string{principal}, p.patterns) {
		if name != principal && !util.KeyMatch(principal, name) {
			continue
		}
		groups, err := p.enforcer.GetImplicitRolesForUser(name)
		if err != nil {
			return nil, err
		}
		names = append(append(names, name), groups...)
	}
	return names, nil
}

// holdPatterns makes a new policy ignore its patterns while isHeld returns true. p may be nil.
func (p *policy) holdPatterns(isHeld func() bool) error {
	if p == nil || len(p.patterns) == 0 {
		return nil
	}
	literal, err := Files{}.newPolicy(p.enforcer.GetModel().Copy())
	if err != nil {
		return err
	}
	literal.patterns = nil
	p.literal = literal
	p.isHeld = isHeld
	return nil
}

// arePatternsHeld returns whether the policy has patterns that do not apply yet. p may be nil.
func (p *policy) arePatternsHeld() bool { return p != nil && p.literal != nil && p.isHeld() }

// ChangedByMigration returns a sentence for each rule that meant something else before format 6, with the step to take.
func (a *Authorizer) ChangedByMigration() (lines []string) {
	v := a.current.Load()
	if v.policy == nil {
		return nil
	}
	for _, pattern := range v.policy.patterns {
		lines = append(lines, fmt.Sprintf("The policy's lines for %q have had no effect, and will give access to every principal that matches. "+
			"To prevent that, delete them", pattern))
	}
	if v.policy.claims == nil || v.names == NamesEnforce { // then a name needs its rule already
		return lines
	}
	for _, claim := range v.policy.claims.rules {
		lines = append(lines, fmt.Sprintf("A consume.group rule will close the cursors, queues and groups named %q to other principals. "+
			"Give each principal that uses them such a rule", claim.pattern))
	}
	slices.Sort(lines)
	return slices.Compact(lines)
}
