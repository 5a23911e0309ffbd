// Package spiffe parses and matches the rules that give roles to standard SPIFFE ids:
//
//	proxy=spiffe://example.org/ns/*/sa/*
//	admin=spiffe://example.org/ns/logd/sa/ops
//	storage/node1=spiffe://example.org/host/db1
//
// Invariants: a rule with a wildcard yields neither storage nor admin, and two ids never get the same name.
package spiffe

import (
	"errors"
	"fmt"
	"path"
	"regexp"
	"strings"
)

// Prefix begins every id.
const Prefix = "spiffe://"

// maxID limits the bytes of an id, which becomes a name in gossip packets and in the headers of calls.
const maxID = 400

var (
	// idPattern is the standard's syntax, which gives each id one spelling, with * as a further segment.
	idPattern  = regexp.MustCompile(`^spiffe://[a-z0-9._-]+(/([A-Za-z0-9._-]+|\*))+$`)
	roleSyntax = regexp.MustCompile(`^(client|proxy|admin|storage/[A-Za-z0-9][A-Za-z0-9._-]{0,99})$`)
)

// Rule gives a role to the ids that match its pattern.
type Rule struct {
	Role    string
	Node    string // the node's name, for role storage only
	pattern string
}

// IsExact returns whether the rule is for a single id.
func (r Rule) IsExact() bool { return !strings.Contains(r.pattern, "*") }

// Matches returns whether the rule is for the id. A wildcard matches any segment, so the id must also pass CheckID.
func (r Rule) Matches(id string) bool {
	ok, _ := path.Match(r.pattern, id) // * is the only special character that a pattern can have
	return ok
}

// Parse returns the rules in their order. The first one that matches an id applies.
func Parse(texts []string) (rules []Rule, _ error) {
	for _, text := range texts {
		r, err := parseRule(text)
		if err != nil {
			return nil, fmt.Errorf("%q: %w", text, err)
		}
		for i, earlier := range rules {
			switch {
			case earlier.Matches(r.pattern):
				return nil, fmt.Errorf("%q never applies, because %q matches first: put it before that rule, or remove it", text, texts[i])
			case r.Node != "" && r.Node == earlier.Node:
				return nil, fmt.Errorf("%q and %q name the same node: give each id its own name", texts[i], text)
			}
		}
		rules = append(rules, r)
	}
	return rules, nil
}

func parseRule(text string) (Rule, error) {
	role, pattern, _ := strings.Cut(text, "=")
	role = strings.TrimSpace(role)
	if !roleSyntax.MatchString(role) {
		return Rule{}, errors.New("write client=<id>, proxy=<id>, admin=<id> or storage/<node name>=<id>")
	}
	r := Rule{pattern: strings.TrimSpace(pattern)}
	r.Role, r.Node, _ = strings.Cut(role, "/")
	if !r.IsExact() && r.Role != "client" && r.Role != "proxy" {
		return Rule{}, fmt.Errorf("a wildcard cannot grant role %s: write a rule for each id", r.Role)
	}
	return r, checkPattern(r.pattern)
}

// CheckID returns an error unless id is the SPIFFE id of a workload.
func CheckID(id string) error {
	if strings.Contains(id, "*") {
		return errors.New("only a rule may contain *")
	}
	return checkPattern(id)
}

func checkPattern(s string) error {
	switch {
	case len(s) > maxID:
		return fmt.Errorf("the id has %d bytes, which exceeds the limit of %d", len(s), maxID)
	case !idPattern.MatchString(s) || path.Clean(s[len(Prefix):]) != s[len(Prefix):]:
		return errors.New("an id is spiffe://<lower-case domain>/<path>, of letters, digits and . _ -; in a rule, * stands for one whole segment of the path")
	}
	return nil
}
