package call

import (
	"cmp"
	"strings"

	"github.com/logd-io/logd/internal/node/authz"
	"github.com/logd-io/logd/internal/wire/record"
)

// PermitConsumer is Permit for a call that uses or changes a cursor or a queue. It also checks the consumer's name, and the
// caller's permission on that name (see authz.Authorizer.CheckConsumer).
func (c Caller) PermitConsumer(name record.Consumer, actions ...authz.Action) (Caller, error) {
	stored := name
	stored.Topic, _ = record.ResolveTopic(name.Topic)
	// Check the names first: authz gives "", "*" and "?" their own meanings.
	if invalid := cmp.Or(record.CheckTopic(name.Topic), stored.Check()); invalid != nil {
		_, err := c.Permit(name.Topic, actions...)
		return c, cmp.Or(err, invalid)
	}
	name.Name = c.guard.unhashedName(stored)
	grant, err := c.guard.authz.CheckConsumer(c.Grant, name, actions...)
	if err != nil {
		return c, c.Deny(err)
	}
	c.Grant = grant
	return c, nil
}

// unhashedName returns the name of a consumer. The redrive cursor of a queue with a long name has a hash in its name, which
// no rule for the queue would match. For that cursor it returns redrive.<queue>, as long as the queue exists.
func (g *Guard) unhashedName(c record.Consumer) string {
	prefix := record.RedriveCursor("")
	if !c.IsRedrive() || strings.HasPrefix(c.Name, prefix) {
		return c.Name
	}
	for _, q := range g.catalog.Consumers.QueuesOf(strings.TrimSuffix(c.Topic, record.DeadSuffix)) {
		if record.RedriveCursor(q.Name) == c.Name {
			return prefix + q.Name
		}
	}
	return c.Name
}
