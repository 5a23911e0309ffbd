package authz

import "fmt"

// Doubts returns warnings about valid files that are probably not meant that way, for the node
// with that name. The rules in the files apply all the same.
func Doubts(f Files, node string) (doubts []string) {
	src, err := f.read()
	if err != nil {
		return nil
	}
	p, err := f.compile(src)
	if err != nil {
		return nil
	}
	if len(p.index["*"]) > 0 {
		doubts = append(doubts, fmt.Sprintf("%s: a rule for the subject * allows nothing: only the object may be *; "+
			"name each principal, or a group of them (g, <name>, <group>)", f.Policy))
	}
	if !p.isAllowed(node, everything, Join) {
		doubts = append(doubts, fmt.Sprintf("%s: no rule lets this node, %s, join: the other nodes refuse it; add p, %s, *, join", f.Policy, node, node))
	}
	if pattern := idlePattern(p.enforcer.GetModel()); pattern != "" {
		doubts = append(doubts, fmt.Sprintf("%s: the rule for %q matches no topic: replace r.obj == p.obj with keyMatch(r.obj, p.obj) in %s",
			f.Policy, pattern, f.Model))
	}
	return doubts
}
