package call

import (
	"strings"
	"time"

	"github.com/logd-io/logd/internal/base/observe/loglimit"
	"github.com/logd-io/logd/internal/wire/record"
)

// refusalRule limits the audit lines about refused calls, which any caller can cause at any rate. The source of a line is
// the caller's certificate.
var refusalRule = loglimit.Rule{Period: time.Second, Burst: 50, PerSource: 5}

// Audit logs a permitted call that changes the cluster. The arguments are key-value pairs that name what it changes.
//
// Call it before the change is proposed. A proposal can commit after its caller has gone or its leader was deposed, and
// the handler then never learns the outcome.
//
// These lines have no rate limit, because a script that deletes 30 topics must leave 30 lines. So keep calls of the data
// path out, and bound the size of each value.
func (c Caller) Audit(more ...any) {
	c.guard.logger.Info("allowed", c.auditPairs(c.Grant.Method(), more)...)
}

// AuditConsumer is Audit for a change of a cursor or a queue.
func (c Caller) AuditConsumer(name record.Consumer, more ...any) {
	c.Audit(append([]any{"topic", name.Topic, name.Kind(), name.Name}, more...)...)
}

// deleter is a principal that deletes keys of a topic.
type deleter struct{ principal, topic string }

// tombstoneRule limits the lines of each deleter. A stream processor may write thousands of tombstones a second.
var tombstoneRule = loglimit.Rule{Period: time.Minute, Burst: 10, PerSource: 10}

// AuditTombstones is Audit for records that delete keys of a topic. It leaves out the keys, which may be personal data.
func (c Caller) AuditTombstones(topic string) {
	topic = record.BaseTopic(topic)
	if dropped, ok := c.guard.tombstones.Allow(tombstoneRule, deleter{c.Principal, strings.Clone(topic)}); ok {
		c.Audit(loglimit.WithDropped([]any{"topic", topic, "change", "delete keys"}, dropped)...)
	}
}

// auditRefusal logs a refused call, or counts its line as dropped if it exceeds refusalRule.
func (g *Guard) auditRefusal(by Caller, method string, why error) {
	dropped, ok := g.refusals.AllowFrom(refusalRule, struct{}{}, by.Identity.Name)
	if !ok {
		g.droppedLines.Inc()
		return
	}
	pairs := by.auditPairs(method, []any{"why", why})
	g.logger.Warn("denied", loglimit.WithDropped(pairs, dropped)...)
}

func (c Caller) auditPairs(method string, more []any) []any {
	return append([]any{"method", method, "certificate", c.Identity.String(), "principal", c.Principal}, more...)
}
