package authz

import (
	"cmp"
	"slices"
	"strings"

	"github.com/logd-io/logd/internal/wire/record"
)

// A Kafka group keeps its offsets in cursors of the same name. So cursors, queues and groups share one set of names, over
// all topics, and one action, Group, gives a name to a principal.

// ConsumerNames says whether a principal also needs a rule for the names that nobody claims (claims.go). The empty value is
// NamesOff.
type ConsumerNames string

// The values of ConsumerNames, as in the configuration.
const (
	// NamesOff lets a permission on a topic cover its cursors and queues with such names.
	NamesOff ConsumerNames = "off"
	// NamesWarn decides like NamesOff, and reports the rules that NamesEnforce would need.
	NamesWarn ConsumerNames = "warn"
	// NamesEnforce requires a rule that spells out Group for every name. Consume does not stand in for that rule, because
	// "consume" on the topics orders* would then give away the names orders*, and on * all names.
	NamesEnforce ConsumerNames = "enforce"
)

// ConsumerNames returns the setting that is in force.
func (a *Authorizer) ConsumerNames() ConsumerNames { return cmp.Or(a.current.Load().names, NamesOff) }

// CheckConsumer is CheckTopic for a call that uses or changes a cursor or a queue, whose names must be valid. The grant lasts
// only as long as both the permission on the topic and that on the name.
func (a *Authorizer) CheckConsumer(g Grant, c record.Consumer, actions ...Action) (Grant, error) {
	g.topic = record.BaseTopic(c.Topic)
	g.needs = setOf(actions...)
	g.name = nameInRules(c)
	return a.Renew(g)
}

// nameInRules returns the name that a rule for c must match. The cursor with which clients redrive a queue's dead letters
// goes by the queue's name: whoever moves it decides which of the queue's jobs run again.
func nameInRules(c record.Consumer) string {
	if queue, hasPrefix := strings.CutPrefix(c.Name, record.RedriveCursor("")); hasPrefix && c.IsRedrive() {
		return cmp.Or(queue, c.Name)
	}
	return c.Name
}

// isGroups returns whether the actions are about a Kafka group in place of a topic.
func isGroups(actions []Action) bool { return slices.Equal(actions, usesGroups) }

// lacksName returns whether NamesEnforce refuses a call that the other rules allow.
func (v *version) lacksName(g Grant) bool {
	return v.policy != nil && g.name != "" && !v.ownsName(g.caller, g.name) && !v.isExempt(g)
}

// ownsName returns whether a rule spells out Group for the principal and the name, and none denies it.
func (v *version) ownsName(c Caller, name string) bool {
	owners := v.policy.owners
	return owners != nil && owners.isAllowed(c.principal(), name, Group) && v.canAny(c, name, usesGroups)
}

// isExempt returns whether a call needs no rule for its name. An administrator must be able to clean up after any team.
func (v *version) isExempt(g Grant) bool {
	switch {
	case g.needs == setOf(Group): // a group may read any topic
		return v.canAny(g.caller, everything, operates)
	case g.method == "/log.v1.Jobs/List": // an erasure by a manager must find the records that only a queue keeps
		return v.canAny(g.caller, g.topic, manages)
	}
	return v.canAny(g.caller, g.topic, operates)
}

// nameVerdict is the decision about the name that a call uses.
type nameVerdict uint8

const (
	nameAllowed  nameVerdict = iota
	nameReported             // the call is allowed, but lacks a rule that it will need
	nameRefused
)

// judgeName decides by v about the name of a call that the other rules allow.
func (v *version) judgeName(g Grant) nameVerdict {
	needsEveryName := v.names == NamesWarn || v.names == NamesEnforce
	isChecked := needsEveryName || v.policy != nil && v.policy.claims != nil
	if !isChecked || !v.lacksName(g) {
		return nameAllowed
	}
	switch {
	case v.names == NamesEnforce, v.policy.touchesClaim(g) && !v.overridesClaims(g):
		return nameRefused
	case v.names == NamesWarn:
		return nameReported
	}
	return nameAllowed
}

// checkName refuses a call that lacks the rule for its name, or reports that rule.
func (a *Authorizer) checkName(g Grant) *DeniedError {
	verdict := g.version.judgeName(g)
	if verdict == nameReported {
		a.reportMissing(g)
	}
	if verdict != nameRefused {
		return nil
	}
	return &DeniedError{Caller: g.caller, Method: g.method, Action: Group, Topic: g.topic, reason: foreignName, object: g.name, version: g.version}
}
