package authz

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/logd-io/logd/internal/base/observe/loglimit"
)

// maxMissing limits the missing rules that a node remembers, since callers choose the names in them.
const maxMissing = 1000

// unlistedLines limits the log lines about rules beyond maxMissing, which each call would otherwise repeat.
var unlistedLines = loglimit.Rule{Period: time.Minute, Burst: 20, PerSource: 5}

// missingRules are the rules that allowed calls have lacked for their names.
type missingRules struct {
	mu       sync.RWMutex
	calls    map[query]Grant // the first call that lacked each rule; guarded by mu
	unlisted loglimit.Limiter[struct{}]
}

// add remembers that a call lacked a rule, and returns whether to log that.
func (m *missingRules) add(rule query, g Grant) bool {
	m.mu.RLock()
	_, isKnown := m.calls[rule]
	m.mu.RUnlock()
	if isKnown {
		return false
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.calls) >= maxMissing {
		_, ok := m.unlisted.AllowFrom(unlistedLines, struct{}{}, rule.principal)
		return ok
	}
	if m.calls == nil {
		m.calls = make(map[query]Grant)
	}
	// A string may be part of a request, which the map would keep in memory. The same goes for the grant's version.
	kept := Grant{caller: g.caller, method: g.method, topic: strings.Clone(g.topic), needs: g.needs, name: strings.Clone(g.name)}
	rule.object = kept.name
	_, isKnown = m.calls[rule]
	m.calls[rule] = kept
	return !isKnown
}

func (m *missingRules) all() map[query]Grant {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return maps.Clone(m.calls)
}

// reportMissing logs the rule that a call lacks for its name, unless an earlier call has lacked it too.
func (a *Authorizer) reportMissing(g Grant) {
	rule := query{g.caller.principal(), g.name, Group}
	if g.version.missing.add(rule, g) {
		a.logger.Warn(`a rule is missing; consumer_names = "enforce" would refuse this call`, "rule", g.version.policy.lineFor(rule), "method", g.method)
	}
}

// inheritMissing takes over the rules that v still lacks. A client that calls only once a night would otherwise drop off
// the list with every change of the policy.
func (a *Authorizer) inheritMissing(v *version) {
	for rule, g := range a.current.Load().missing.all() {
		if v.judgeName(g) == nameReported {
			v.missing.add(rule, g)
		}
	}
}

// MissingRules returns the sorted lines that the policy lacks for calls that this process has allowed under NamesWarn.
// It returns at most 1,000.
func (a *Authorizer) MissingRules() (lines []string) {
	v := a.current.Load()
	for rule := range v.missing.all() {
		lines = append(lines, v.policy.lineFor(rule))
	}
	slices.Sort(lines)
	return lines
}

// lineFor is ruleFor for a list that people paste into a policy. If no rule is safe for the principal, it returns a comment.
func (p *policy) lineFor(q query) string {
	if !fitsRule(q.principal) {
		return fmt.Sprintf("# no rule is safe for the principal %s, which uses the name %s", showName(q.principal), q.object)
	}
	return p.ruleFor(q)
}
