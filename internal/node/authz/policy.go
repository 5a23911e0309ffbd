package authz

import (
	"slices"
	"strings"
	"sync"

	"github.com/casbin/casbin/v3"
)

// maxCached limits the number of cached decisions. The cache needs a limit because its keys contain names, which any
// caller with a certificate, including a proxy, can choose.
const maxCached = 4096

// query is the input of a policy decision, and its key in the cache.
type query struct {
	principal string
	object    string
	action    Action
}

// policy decides by one version of the files, and caches its decisions.
type policy struct {
	onError    func(error) // called if casbin fails
	canDeny    bool        // the model has rules that deny
	anyMatcher string      // decides about anyTopic
	parts      actionSet   // the parts of Consume that the files name; Consume decides about the others

	takesPlainRules bool    // the rules that a refusal suggests work under the model
	hasNarrowRules  bool    // some rule is for ImpersonateAs
	managers        *policy // has only the rules that spell out Manage; nil: there are none
	owners          *policy // has only the rules that spell out Group; nil: there are none
	claims          *claims // nil: there are none
	digest          string  // of the model and the rules

	patterns []string    // under the built-in model: the subjects that end in *
	literal  *policy     // decides while isHeld returns true; nil unless patterns can be held
	isHeld   func() bool // set with literal

	decisions

	// enforcerMu serializes calls to Casbin, so that many streams with the same query cause one call.
	enforcerMu sync.Mutex
	enforcer   *casbin.Enforcer   // guarded by enforcerMu
	index      map[string][]right // under DefaultModel: the rights by principal; otherwise nil
}

// isAllowed returns whether the policy allows the principal the action on the object. It returns false if casbin fails.
// Unless rules can deny, it asks about the object * first, so that one cached decision can cover all topics.
func (p *policy) isAllowed(principal, object string, a Action) bool {
	if !p.parts.has(a) {
		a = a.parent()
	}
	return !p.canDeny && p.decideCached(query{principal, everything, a}) || p.decideCached(query{principal, object, a})
}

// decideCached returns the decision about q, from the cache if possible.
func (p *policy) decideCached(q query) bool {
	if p.arePatternsHeld() {
		return p.literal.decideOwn(q)
	}
	return p.decideOwn(q)
}

// decideOwn is decideCached with the patterns of p in force.
func (p *policy) decideOwn(q query) bool {
	if ok, known := p.cacheGet(q); known {
		return ok
	}
	p.enforcerMu.Lock()
	defer p.enforcerMu.Unlock()
	if ok, known := p.cacheGet(q); known {
		return ok // another goroutine has asked meanwhile
	}
	ok, err := p.decide(q)
	if err != nil {
		// The rule that failed may be one that denies.
		ok = false
		p.onError(err)
	}
	p.cachePut(q, ok)
	return ok
}

// decide asks casbin. Under DefaultModel, it only asks for the principal's groups, and looks the
// rules up itself. Casbin would run its matcher for every rule, which takes milliseconds for a
// thousand rules.
func (p *policy) decide(q query) (bool, error) {
	switch {
	case p.index == nil && q.action == ImpersonateAs:
		return p.enforceNarrow(q)
	case p.index == nil && p.parts.has(q.action):
		return p.enforcePart(q)
	case p.index == nil:
		ok, _, err := p.enforce(q)
		return ok, err
	}
	has := func(name string) bool {
		return slices.ContainsFunc(p.index[name], func(r right) bool { return r.isFor(q) })
	}
	names, err := p.namesOf(q.principal)
	return slices.ContainsFunc(names, has), err
}

// enforce decides by the operator's model. It asks about the object * as well as about the topic, so
// that a rule for * covers every topic even if the matcher compares objects with ==. A rule that
// denies either of them wins, and sets denied.
func (p *policy) enforce(q query) (ok, denied bool, err error) {
	all, rule, err := p.enforcer.EnforceEx(q.principal, everything, q.action.String())
	isAllDenied := !all && len(rule) > 0
	isDecided := q.object == everything || all && q.object == anyTopic
	switch {
	case err != nil, isAllDenied, isDecided:
		return all, isAllDenied, err
	case q.object == anyTopic:
		ok, err = p.enforcer.EnforceWithMatcher(p.anyMatcher, q.principal, everything, q.action.String())
		return ok, false, err
	}
	one, rule, err := p.enforcer.EnforceEx(q.principal, q.object, q.action.String())
	return one || all && len(rule) == 0, !one && len(rule) > 0, err
}

// decisions is a cache. The zero value is empty.
type decisions struct {
	mu    sync.RWMutex
	cache map[query]bool // guarded by mu; at most maxCached
}

func (d *decisions) cacheGet(q query) (ok, known bool) {
	d.mu.RLock()
	defer d.mu.RUnlock()
	ok, known = d.cache[q]
	return ok, known
}

func (d *decisions) cachePut(q query, ok bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.cache == nil {
		d.cache = make(map[query]bool)
	}
	if len(d.cache) >= maxCached {
		for old := range d.cache { // evict an arbitrary entry; the policy can decide it again
			delete(d.cache, old)
			break
		}
	}
	// A string may be part of a larger one, which the cache would keep in memory.
	d.cache[query{strings.Clone(q.principal), strings.Clone(q.object), q.action}] = ok
}
