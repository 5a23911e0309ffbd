package authz

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"

	"github.com/logd-io/logd/internal/wire/record"
)

// Caller is the identity on a connection and, if that is a proxy, the principal of the call.
type Caller struct {
	Role, Name string
	// Principal is the client for which a proxy makes the call. It counts only if Proxied is set.
	Principal string
	Proxied   bool
	// IsEnrolled says that the caller is a sidecar with a certificate of a workload CA. It acts as itself, whatever the rules say.
	IsEnrolled bool
}

// principal returns the identity that the call is for. A policy decides about this name.
func (c Caller) principal() string {
	if c.Proxied {
		return c.Principal
	}
	return c.Name
}

// Authorizer decides which calls are allowed. It is safe for concurrent use.
type Authorizer struct {
	files   Files
	logger  hclog.Logger
	metrics *metrics

	holdsPatterns func() bool // see Options

	// current is the version of the rules that is in force. Every call loads it once. It is immutable,
	// except for its cached decisions and its missing rules, so a reload is a single Swap.
	current atomic.Pointer[version]

	mu     sync.Mutex // held during a check of the files
	loaded sources    // the files of the current version; guarded by mu
	seen   sources    // the files at the last check; guarded by mu
	failed *sources   // the files that did not load and were reported; guarded by mu, nil if there are none
}

// version is a set of rules that is in force between two reloads.
type version struct {
	policy     *policy       // nil: only roles decide
	names      ConsumerNames // has no effect without a policy
	bans       bans
	missing    missingRules  // see nameReported
	superseded chan struct{} // closed after the next version is in force
}

// successor returns a version that has the rules of v.
func (v *version) successor() *version {
	return &version{policy: v.policy, names: v.names, bans: v.bans, superseded: make(chan struct{})}
}

// ByRole returns an Authorizer that decides only by the role in the certificate.
func ByRole() *Authorizer {
	a := &Authorizer{logger: hclog.NewNullLogger(), metrics: newMetrics(nil)}
	a.current.Store(&version{superseded: make(chan struct{})})
	return a
}

// Grant is the permission for a call. It is valid until the rules change.
type Grant struct {
	caller     Caller
	method     string
	topic      string    // set by CheckTopic
	needs      actionSet // set by CheckTopic; empty: the method's rule names the actions
	name       string    // the cursor, queue or group that the call uses, as in rules; empty: none
	authorizer *Authorizer
	version    *version
}

// Changed returns a channel that is closed once other rules are in force. A stream that is still
// open then calls Renew.
func (g Grant) Changed() <-chan struct{} {
	if g.version == nil {
		return nil
	}
	return g.version.superseded
}

// IsStale returns whether the rules have changed since the grant was given.
func (g Grant) IsStale() bool { return g.authorizer != nil && g.authorizer.current.Load() != g.version }

// Changed returns a channel that is closed after the next change of the rules.
func (a *Authorizer) Changed() <-chan struct{} { return a.current.Load().superseded }

// Method returns the full name of the method that the grant is for.
func (g Grant) Method() string { return g.method }

// Check decides whether the caller may call the method with that full name. Its error is a
// *DeniedError. It allocates nothing if these rules have allowed the same caller before.
//
// If the requests of the method name their topics, a permission on any topic is enough here, and the
// handler calls CheckTopic for each name.
func (a *Authorizer) Check(c Caller, method string) (Grant, error) {
	return a.Renew(Grant{caller: c, method: method})
}

// CheckTopic decides whether the call that g permits may use a topic, whose name must be valid. It returns a grant that
// lasts only as long as the permission on that topic. If actions are given, the call needs all of them in place of the
// method's action. A partition has the permissions of its topic.
func (a *Authorizer) CheckTopic(g Grant, topic string, actions ...Action) (Grant, error) {
	g.topic = objectOf(topic, actions)
	g.needs = setOf(actions...)
	g.name = ""
	if isGroups(actions) {
		g.name = topic
	}
	return a.Renew(g)
}

// CheckGroup is CheckTopic for the id of a Kafka group, which may be any text. Rules have its escaped name.
func (a *Authorizer) CheckGroup(g Grant, group string) (Grant, error) {
	return a.CheckTopic(g, groupObject(group), Group)
}

// CanUseGroup is Can for the id of a Kafka group.
func (g Grant) CanUseGroup(group string) bool { return g.Can(groupObject(group), Group) }

// CheckTransaction is CheckGroup for a Kafka transactional id.
func (a *Authorizer) CheckTransaction(g Grant, id string) (Grant, error) {
	return a.CheckTopic(g, groupObject(id), Transaction)
}

// CanUseTransaction is Can for a Kafka transactional id.
func (g Grant) CanUseTransaction(id string) bool { return g.Can(groupObject(id), Transaction) }

// groupObject returns the name of a group or a transactional id in rules. Only a rule for all groups covers the empty id.
func groupObject(group string) string { return cmp.Or(record.GroupCursor(group), everything) }

// objectOf returns the name that rules must match. In the name of a group, a colon begins an escape instead of a partition.
func objectOf(name string, actions []Action) string {
	if isGroups(actions) || slices.Equal(actions, usesTransactions) {
		return name
	}
	return record.BaseTopic(name)
}

// Renew decides again about a call in progress, by the rules that are in force now.
func (a *Authorizer) Renew(g Grant) (Grant, error) {
	// The grant keeps the version that decides. With a second load, a reload in between would never make it stale.
	g.authorizer = a
	g.version = a.current.Load()
	denied := g.version.check(g.caller, g.method, g.topic, g.needs)
	if denied == nil {
		denied = a.checkName(g)
	}
	if denied != nil {
		a.metrics.denied.WithLabelValues(denied.label()).Inc()
		return Grant{}, denied
	}
	return g, nil
}

// Can returns whether the principal of the call may do one of the actions on a topic, by the rules
// that are in force now. A false result does not count as a denied call in the metrics.
func (g Grant) Can(topic string, actions ...Action) bool {
	if g.authorizer == nil {
		return false
	}
	v := g.authorizer.current.Load()
	if isGroups(actions) && v.judgeName(Grant{caller: g.caller, method: g.method, needs: setOf(Group), name: topic}) == nameRefused {
		return false
	}
	return (!g.caller.Proxied || v.canActAs(g.caller)) && v.canAny(g.caller, objectOf(topic, actions), actions)
}

// CanSee returns whether the principal of the call has any permission on a topic, as Can does.
func (g Grant) CanSee(topic string) bool { return g.Can(topic, anyAction...) }

// check returns the refusal of a call, or nil. Without a topic, the method's rule names the object.
func (v *version) check(c Caller, method, topic string, needs actionSet) *DeniedError {
	var object string
	deny := func(r reason, a Action) *DeniedError {
		return &DeniedError{Caller: c, Method: method, Action: a, Topic: topic, reason: r, object: object, version: v}
	}
	if c.Proxied && c.Role != proxy {
		return deny(notAProxy, Impersonate)
	}
	if v.bans.checkRevoked(c) != nil {
		return deny(isRevoked, 0)
	}
	if c.Proxied && !v.canActAs(c) {
		return deny(notAllowed, Impersonate)
	}
	if IsPublic(method) {
		return nil
	}
	// A method without a rule has no roles, so a new RPC is closed until its rule is written.
	r := rules[method]
	if !slices.Contains(r.roles, c.Role) {
		return deny(wrongRole, 0)
	}
	actions := r.actions
	object = cmp.Or(topic, r.object)
	switch {
	case c.Proxied && needsManage(method, r) && !v.canManage(c, object):
		if v.policy.isManager(c.Principal, object) {
			return deny(proxyMayNotManage, Manage)
		}
		return deny(notAllowed, Manage)
	case c.Proxied:
	case c.Role == proxy && r.needsPrincipal:
		// The call would otherwise pass on the proxy's permission to impersonate, whatever the topic.
		return deny(noPrincipal, 0)
	case c.IsEnrolled && len(actions) > 0:
		c.Principal, c.Proxied = c.Name, true
		return v.check(c, method, topic, needs)
	case c.Role == proxy && len(actions) > 0:
		// A proxy makes its own calls only in order to serve others.
		actions = impersonates
		object = everything
	case c.Role == admin && len(actions) == 0:
		actions = operates
	}
	for a := Action(0); needs>>a != 0; a++ {
		if needs.has(a) && !v.canAny(c, object, []Action{a}) {
			return deny(notAllowed, a)
		}
	}
	if needs != 0 || len(actions) == 0 || v.canAny(c, object, actions) {
		return nil
	}
	return deny(notAllowed, actions[0])
}

// canAny returns whether the principal of a call is allowed one of the actions on the object.
func (v *version) canAny(c Caller, object string, actions []Action) bool {
	possibleSet, grantedSet := proxiedActions, proxiedActions
	if !c.Proxied {
		possibleSet, grantedSet = possible[c.Role], granted[c.Role]
	}
	return slices.ContainsFunc(actions, func(a Action) bool {
		if a == Manage {
			return v.canManage(c, object)
		}
		return v.can(c.principal(), object, possibleSet, grantedSet, a)
	})
}

// can returns whether the principal is allowed an action. An action outside the set "possible" is always refused. The
// policy decides about the other actions. Without a policy, only those in the set "granted" are allowed.
func (v *version) can(principal, object string, possible, granted actionSet, a Action) bool {
	switch {
	case !possible.has(a.parent()):
		// Rules name no role. A client with an administrator's name would otherwise get that administrator's rights.
		return false
	case v.policy == nil:
		return granted.has(a.parent())
	}
	return v.policy.isAllowed(principal, object, a)
}
