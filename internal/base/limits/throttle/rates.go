package throttle

import (
	"cmp"
	"slices"
	"strings"
)

// Rates are the limits per second for each principal. 0 means no limit.
type Rates struct {
	Produce  int64 // bytes
	Consume  int64 // bytes
	Requests int   // calls, new streams, and messages on streams

	overrides *[]Override // a pointer, since programs may compare the Rates that they pass to server.Server.SetRates
}

// With returns the rates with further overrides. The patterns of all overrides must differ.
func (r Rates) With(overrides ...Override) Rates {
	r.overrides = new(slices.Concat(r.allOverrides(), overrides))
	return r
}

func (r Rates) allOverrides() []Override {
	if r.overrides == nil {
		return nil
	}
	return *r.overrides
}

// Override has other rates for some principals. A nil rate comes from the next shorter pattern that matches, or from Rates.
type Override struct {
	Pattern          string // a principal, or a prefix and a star
	Produce, Consume *int64
	Requests         *int
}

// rule has the rates of the principals for which its pattern is the longest match.
type rule struct {
	scope
	produce, consume int64
	requests         int
}

// scope is a parsed pattern. The zero value matches every principal.
type scope struct {
	prefix  string
	isExact bool // only the prefix itself matches
}

func parseScope(pattern string) scope {
	prefix, hasStar := strings.CutSuffix(pattern, "*")
	return scope{prefix: prefix, isExact: !hasStar}
}

func (s scope) matches(principal string) bool {
	if s.isExact {
		return principal == s.prefix
	}
	return strings.HasPrefix(principal, s.prefix)
}

// specificity orders the scopes that match the same principal: "bill*", then "billing*", then "billing".
func (s scope) specificity() int {
	if s.isExact {
		return 2*len(s.prefix) + 1
	}
	return 2 * len(s.prefix)
}

// rules begin with the most specific one, and end with one that matches every principal.
type rules []rule

// rulesOf works out all three rates of each override, so that a call needs only its first match. It returns nil if nothing
// is limited.
func rulesOf(r Rates) rules {
	overrides := slices.SortedFunc(slices.Values(r.allOverrides()), func(a, b Override) int {
		return cmp.Or(cmp.Compare(parseScope(a.Pattern).specificity(), parseScope(b.Pattern).specificity()), strings.Compare(a.Pattern, b.Pattern))
	})
	all := rules{{produce: r.Produce, consume: r.Consume, requests: r.Requests}}
	for _, o := range overrides {
		s := parseScope(o.Pattern)
		next := all.find(s.prefix) // less specific rules are there already
		next.scope = s
		override(&next.produce, o.Produce)
		override(&next.consume, o.Consume)
		override(&next.requests, o.Requests)
		all = slices.Insert(all, 0, next)
	}
	if !slices.ContainsFunc(all, rule.hasLimit) {
		return nil
	}
	return all
}

func override[T int | int64](rate, with *T) {
	if with != nil {
		*rate = *with
	}
}

func (r rule) hasLimit() bool { return r.produce != 0 || r.consume != 0 || r.requests != 0 }

// find returns the rule for a principal.
func (rs rules) find(principal string) rule {
	for i := range rs {
		if rs[i].matches(principal) {
			return rs[i]
		}
	}
	return rule{}
}
