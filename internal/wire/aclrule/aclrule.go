// Package aclrule words the advice at the end of a refusal: the rules to add to the access policy.
//
// A node refuses a caller that has the permission on no topic before it reads the request. Its rule is then for all topics, and a
// program that knows the call's topic narrows it.
package aclrule

import (
	"strings"

	"github.com/logd-io/logd/internal/wire/record"
)

// NarrowHint follows rules whose * stands for the unknown topic of a call.
const NarrowHint = "; put a topic's name in place of * to allow only that topic"

// Advice asks for the lines of a policy.
func Advice(lines []string) string {
	return "add " + strings.Join(lines, " and ") + " to the nodes' acl policy"
}

// Narrow returns a message with the topic in its rules, if it has NarrowHint and the topic is valid.
func Narrow(message, topic string) string {
	before, after, hasHint := strings.Cut(message, NarrowHint)
	if !hasHint || record.CheckTopic(topic) != nil {
		return message
	}
	// No rule is suggested for a name with a *, so this finds only objects.
	return strings.ReplaceAll(before, ", *, ", ", "+record.BaseTopic(topic)+", ") + after
}
