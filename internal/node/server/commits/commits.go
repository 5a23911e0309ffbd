// Package commits serves the committed offsets of Kafka's groups, which are cursors with the group's name. Only the leader
// serves them.
package commits

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/logd-io/logd/internal/node/authz"
	"github.com/logd-io/logd/internal/node/server/call"
	"github.com/logd-io/logd/internal/node/server/progress"
	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/leader/dispatch"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/kafkaerr"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

// Replica is what the service needs of a replica.Replica.
type Replica interface {
	CommitOffsets(ctx context.Context, c entry.GroupCommit) ([]machine.Verdict, error)
	DeleteGroup(ctx context.Context, d entry.GroupDeletion) (machine.Verdict, error)
	Consumers() *dispatch.Dispatcher
	ReadState(read func(*machine.Machine)) (ok bool)
}

// Service handles the calls.
type Service struct {
	Replica  Replica
	Catalog  *catalog.Catalog
	Progress *progress.Tracker
	Errors   call.Errors

	outsiders outsiders
}

// groupCall is one call about a group.
type groupCall struct {
	*Service
	by       call.Caller
	name     string // of the group's cursors
	denials  map[permission]error
	refusals []*nodev1.OffsetRefusal

	checkLoads func() error // fails if the catalog may have gone back since the call began
}

type permission struct {
	topic  string
	action authz.Action
}

// begin checks the group's id, the caller's permission on it, and the number of partitions.
func (svc *Service) begin(ctx context.Context, group []byte, partitions int) (*groupCall, error) {
	by := call.CallerOf(ctx)
	_, name, err := by.PermitGroup(group)
	c := &groupCall{Service: svc, by: by, name: name, denials: make(map[permission]error), checkLoads: svc.Catalog.WatchLoads()}
	if partitions > record.MaxCommitOffsets {
		return c, apierr.Invalid{Field: "partitions", Why: fmt.Sprintf("%d exceed the limit of %d; split the call", partitions, record.MaxCommitOffsets)}
	}
	return c, err
}

// refuse notes the refusal of the request's partition i.
func (c *groupCall) refuse(i int, err error) { c.refusals = AddRefusal(c.refusals, i, err) }

// AddRefusal adds the refusal of a request's partition i. One message for each code keeps the response and the proxy's log short.
func AddRefusal(refusals []*nodev1.OffsetRefusal, i int, err error) []*nodev1.OffsetRefusal {
	code := int32(kafkaerr.Group.CodeOf(err).Code)
	for _, r := range refusals {
		if r.GetError().GetCode() == code {
			r.Indexes = append(r.Indexes, uint32(i))
			return refusals
		}
	}
	return append(refusals, &nodev1.OffsetRefusal{Error: kafkaerr.Group.ToProto(err), Indexes: []uint32{uint32(i)}})
}

// PermittedRows returns a function that gives the stored name of a partition, if that can exist and the caller may do the action
// on its topic.
func PermittedRows(by call.Caller, action authz.Action) func(*nodev1.GroupOffset) (string, error) {
	c := &groupCall{by: by, denials: make(map[permission]error)}
	return func(p *nodev1.GroupOffset) (string, error) { return c.permittedRow(p, action) }
}

// permit checks a permission on the topic of a row. It audits a denial once for all partitions.
func (c *groupCall) permit(row string, action authz.Action) error {
	key := permission{record.BaseTopic(row), action}
	denial, isKnown := c.denials[key]
	if !isKnown {
		if err := c.permitTopic(key.topic, action); err != nil {
			denial = kafkaerr.New(kerr.TopicAuthorizationFailed, "%s", kafkaerr.Message(err))
		}
		c.denials[key] = denial
	}
	return denial
}

// permitTopic is permit with a native error. The permission on the group is not enough in two cases. A manager gets it for a
// group that others claim, but may change only the cursors of its own topics. And the cursor that redrives a queue's dead letters
// belongs to the queue, even if a group has its name.
func (c *groupCall) permitTopic(topic string, action authz.Action) (err error) {
	if cursor := (record.Consumer{Topic: topic, Name: c.name}); action == authz.ManageConsumers || cursor.IsRedrive() && action != authz.Read {
		_, err = c.by.PermitConsumer(cursor, action)
	} else {
		_, err = c.by.Permit(topic, action)
	}
	return err
}

// permittedRow returns the row of a partition, if it can exist and the caller has the permission on its topic.
func (c *groupCall) permittedRow(p *nodev1.GroupOffset, action authz.Action) (string, error) {
	row, canExist := rowOf(p)
	if !canExist {
		return "", kafkaerr.New(kerr.UnknownTopicOrPartition, "topic %.255q has no partition %d", p.GetTopic(), p.GetPartition())
	}
	return row, c.permit(row, action)
}

// rowOf returns the stored name of a partition, and whether Kafka's clients can have such a partition.
func rowOf(p *nodev1.GroupOffset) (row string, canExist bool) {
	topic := string(p.GetTopic())
	partition := int(p.GetPartition())
	if record.CheckBareTopic(topic) != nil || partition < 0 || partition >= record.MaxPartitions {
		return "", false
	}
	return record.RowName(topic, partition), true
}

func missingPartition(row string) error {
	topic, partition, _ := record.SplitPartition(row)
	return kafkaerr.New(kerr.UnknownTopicOrPartition, "topic %q does not exist, or has no partition %d", topic, partition)
}

// restoreRefusal has a code after which all clients retry.
func restoreRefusal(row string) error {
	return kafkaerr.New(kerr.CoordinatorLoadInProgress, "%v", &replica.TopicError{Topic: row, Verdict: machine.Restoring})
}

func copyRefusal(row string) error {
	return kafkaerr.New(kerr.PolicyViolation,
		"topic %q is a mirror's copy, whose offsets come from the source: use that cluster, or fail over with logd mirror promote", row)
}
