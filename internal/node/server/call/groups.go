package call

import (
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/logd-io/logd/internal/wire/kafkaerr"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
)

// PermitGroup checks the id of a Kafka group, and is Permit for the action consume.group on it. It also returns the name
// under which the group and its cursors are stored.
func (c Caller) PermitGroup(id []byte) (_ Caller, name string, _ error) {
	name = record.GroupCursor(string(id))
	if record.CheckCursor(name) != nil {
		return c, "", kafkaerr.New(kerr.InvalidGroupID,
			"the group id %.40q must take 1 to %d bytes; a byte other than a letter, a digit, '.', '_' or '-' counts as three", id, record.MaxStoredName)
	}
	grant, err := c.guard.authz.CheckGroup(c.Grant, string(id))
	if err != nil {
		return c, "", c.Deny(err)
	}
	c.Grant = grant
	return c, name, nil
}

// CanUseGroup reports whether PermitGroup would succeed for a valid id. It audits nothing.
func (c Caller) CanUseGroup(group string) bool { return c.Grant.CanUseGroup(group) }

// GroupCreator is Creator for a group and its cursors. A group belongs to no topic, so only an administrator of all
// topics is exempt from the limits per principal.
func (c Caller) GroupCreator() uint64 { return c.Creator(record.Part{Topic: "*"}) }

// SplitGroupError returns a refusal for the response to a call about a group. Any other error becomes the call's status,
// by which the proxy decides whether to repeat the call.
func SplitGroupError(err error) (*nodev1.KafkaError, error) {
	if errors.As(err, new(*kafkaerr.Error)) {
		return kafkaerr.Group.ToProto(err), nil
	}
	return nil, err
}

// PermitTransaction is Permit for the action produce.transaction on a Kafka transactional id.
func (c Caller) PermitTransaction(id string) error {
	if _, err := c.guard.authz.CheckTransaction(c.Grant, id); err != nil {
		return c.Deny(err)
	}
	return nil
}
