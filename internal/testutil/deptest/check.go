package deptest

import (
	"fmt"
	"slices"
	"strings"
)

// Never forbids the packages in From to reach those in To, over any number of imports. Except
// lists exceptions among the packages in From.
type Never struct {
	From, Except, To []string
	Why              string
}

// Check returns a message for each package in From and each pattern in To that break the rule.
func (n Never) Check(g Graph) []string {
	var violations []string
	for _, rel := range g.Ours() {
		if !MatchAny(n.From, rel) || MatchAny(n.Except, rel) {
			continue
		}
		for _, to := range n.To {
			path := g.Path(Module+"/"+rel, func(p string) bool { return Match(to, p) })
			if path != nil {
				violations = append(violations, fmt.Sprintf("%s must not reach %s (%s), but does: %s", rel, to, n.Why, strings.Join(path, " → ")))
			}
		}
	}
	return violations
}

// NeverBoth forbids a package to reach, or be, something in A as well as something in B. Except
// lists exceptions.
type NeverBoth struct {
	A, B   string
	Except []string
	Why    string
}

// Check lists the packages that break the rule.
func (n NeverBoth) Check(g Graph) []string {
	var violations []string
	for _, rel := range g.Ours() {
		if MatchAny(n.Except, rel) {
			continue
		}
		a := g.pathTo(rel, n.A)
		b := g.pathTo(rel, n.B)
		if a != nil && b != nil {
			violations = append(violations, fmt.Sprintf("%s must not see both %s and %s (%s), but does: %s; %s",
				rel, n.A, n.B, n.Why, strings.Join(a, " → "), strings.Join(b, " → ")))
		}
	}
	return violations
}

func (g Graph) pathTo(rel, pattern string) []string {
	if Match(pattern, rel) {
		return []string{rel}
	}
	return g.Path(Module+"/"+rel, func(p string) bool { return Match(pattern, p) })
}

// Only is the rule that no package except those in By may import Library directly.
type Only struct {
	Library string
	By      []string
	Why     string
}

// Check returns a message for each other package that imports the library.
func (o Only) Check(g Graph) []string {
	var violations []string
	for _, rel := range g.Ours() {
		if MatchAny(o.By, rel) {
			continue
		}
		for _, imported := range g[Module+"/"+rel].Imports {
			if Match(o.Library, imported) {
				violations = append(violations, fmt.Sprintf("%s must not import %s (%s)", rel, imported, o.Why))
			}
		}
	}
	return violations
}

// Layers lists the module's folders from the top. A package may import its own layer and those below it. Of the patterns
// that match a package, the longest gives its layer.
type Layers [][]string

// Check returns a message for each import from a higher layer, and for each package without a layer. Every package may
// import those in always.
func (l Layers) Check(g Graph, always ...string) []string {
	var violations []string
	for _, rel := range g.Ours() {
		from := l.index(rel)
		if from < 0 {
			violations = append(violations, rel+" is in no layer: move it into a folder that ARCHITECTURE.md shows")
			continue
		}
		for _, imported := range g[Module+"/"+rel].Imports {
			to, isOurs := Rel(imported)
			if isOurs && !MatchAny(always, to) && l.index(to) < from {
				violations = append(violations, fmt.Sprintf("%s must not import %s, which is in a higher layer", rel, to))
			}
		}
	}
	return violations
}

// index returns the layer of a package, or -1.
func (l Layers) index(rel string) int {
	found, longest := -1, 0
	for i, patterns := range l {
		for _, p := range patterns {
			if length := len(strings.TrimSuffix(p, "/...")); length > longest && Match(p, rel) {
				found, longest = i, length
			}
		}
	}
	return found
}

// Names returns a message for each package with one of the banned words as a path element.
func (g Graph) Names(banned ...string) []string {
	var violations []string
	for _, rel := range g.Ours() {
		for element := range strings.SplitSeq(rel, "/") {
			if slices.Contains(banned, element) {
				violations = append(violations, fmt.Sprintf("%s is called %q: name it for the one thing it does", rel, element))
			}
		}
	}
	return violations
}

// Undocumented returns a message for each package without a package comment. It skips packages
// with only generated code, which their .proto files describe, and those with only tests.
func (g Graph) Undocumented() []string {
	var violations []string
	for _, rel := range g.Ours() {
		p := g[Module+"/"+rel]
		written := slices.ContainsFunc(p.GoFiles, func(f string) bool { return !strings.HasSuffix(f, ".pb.go") })
		if written && p.Doc == "" {
			violations = append(violations, rel+" has no package comment")
		}
	}
	return violations
}
