package commits

import (
	"cmp"
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/internal/rpc/kafkaerr"
	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/authz"
	"github.com/logd-io/logd/pkg/replica/catalog"
	"github.com/logd-io/logd/pkg/replica/entry"
	"github.com/logd-io/logd/pkg/replica/machine"
	"github.com/logd-io/logd/pkg/server/internal/call"
)

// DeleteGroups deletes an empty group with all its cursors.
func (svc *Service) DeleteGroups(ctx context.Context, req *nodev1.DeleteGroupsRequest) (*nodev1.DeleteGroupsResponse, error) {
	c, err := svc.begin(ctx, req.GetGroup(), 0)
	if err == nil {
		err = c.deleteGroup(ctx)
	}
	refusal, err := call.SplitGroupError(err)
	return &nodev1.DeleteGroupsResponse{Error: refusal}, err
}

func (c *groupCall) deleteGroup(ctx context.Context) error {
	g, err := c.confirmedGroup(ctx)
	if err != nil {
		return err
	}
	if g.MemberCount > 0 {
		return notEmpty(&g)
	}
	d := entry.GroupDeletion{Name: c.name, Version: g.Version, WithGroup: true}
	for _, cursor := range c.Catalog.CursorsNamed(c.name) {
		denial := c.permit(cursor.Topic, authz.ManageConsumers)
		if denial != nil && !c.by.CanSee(cursor.Topic) {
			denial = kafkaerr.New(kerr.TopicAuthorizationFailed, "deleting a group needs %s on all its topics; the node's log names one", authz.ManageConsumers)
		}
		if err := cmp.Or(denial, c.checkDeletable(cursor.Topic, kerr.NonEmptyGroup)); err != nil {
			return err
		}
		d.Topics = append(d.Topics, cursor.Topic)
	}
	return c.delete(ctx, d)
}

// DeleteOffsets deletes some of a group's cursors.
func (svc *Service) DeleteOffsets(ctx context.Context, req *nodev1.DeleteOffsetsRequest) (*nodev1.DeleteOffsetsResponse, error) {
	c, err := svc.begin(ctx, req.GetGroup(), len(req.GetPartitions()))
	if err == nil {
		err = c.deleteOffsets(ctx, req.GetPartitions())
	}
	refusal, err := call.SplitGroupError(err)
	return &nodev1.DeleteOffsetsResponse{Error: refusal, Refusals: c.refusals}, err
}

func (c *groupCall) deleteOffsets(ctx context.Context, partitions []*nodev1.GroupOffset) error {
	g, err := c.confirmedGroup(ctx)
	if err != nil {
		return err
	}
	if g.MemberCount > 0 && g.ProtocolType != "consumer" {
		return notEmpty(&g) // nothing tells which topics its members read
	}
	isSubscribed := c.subscriptionsOf(g.Members)
	d := entry.GroupDeletion{Name: c.name, Version: g.Version}
	for i, p := range partitions {
		row, err := c.permittedRow(p, authz.ManageConsumers)
		if err == nil {
			err = c.checkDeletable(row, kerr.GroupSubscribedToTopic)
		}
		switch {
		case errors.As(err, new(*kafkaerr.Error)):
			c.refuse(i, err)
		case err != nil:
			return err
		case isSubscribed(string(p.GetTopic())):
			c.refuse(i, kafkaerr.New(kerr.GroupSubscribedToTopic, "a member reads topic %q; stop it first", p.GetTopic()))
		default:
			d.Topics = append(d.Topics, row)
		}
	}
	if len(d.Topics) == 0 {
		return c.checkLoads()
	}
	return c.delete(ctx, d)
}

// subscriptionsOf returns a test of whether any member reads a topic. An unreadable subscription stands for all topics.
func (svc *Service) subscriptionsOf(members []entry.Member) func(topic string) bool {
	topics := make(map[string]bool)
	for i := range members {
		for _, topic := range members[i].Subscription.Names() {
			topics[topic] = true
		}
		// Each topic of a pattern is in some member's target.
		for _, t := range svc.Catalog.NamePartitions(members[i].Target) {
			topics[t.Topic] = true
		}
		for _, p := range members[i].Protocols {
			// Every version begins with the fields of version 0, and clients disagree about the rest.
			metadata := []byte(p.Metadata)
			copy(metadata, []byte{0, 0})
			var subscription kmsg.ConsumerMemberMetadata
			if subscription.ReadFrom(metadata) != nil {
				return func(string) bool { return true }
			}
			for _, topic := range subscription.Topics {
				topics[topic] = true
			}
		}
	}
	return func(topic string) bool { return topics[topic] }
}

func (c *groupCall) confirmedGroup(ctx context.Context) (catalog.KafkaGroup, error) {
	if err := c.Progress.ConfirmLeader(ctx); err != nil {
		return catalog.KafkaGroup{}, err
	}
	g, exists, err := c.Catalog.Group(c.name)
	if err == nil && !exists {
		err = kafkaerr.New(kerr.GroupIDNotFound, "the group does not exist")
	}
	return g, cmp.Or(c.checkLoads(), err)
}

func notEmpty(g *catalog.KafkaGroup) error {
	return kafkaerr.New(kerr.NonEmptyGroup, "the group has %d members; stop them first", g.MemberCount)
}

// checkDeletable returns nil if the group's cursor on a row may go. inUse is the code for a cursor with an exclusive owner.
func (c *groupCall) checkDeletable(row string, inUse *kerr.Error) error {
	t, err := c.Catalog.Find(row)
	cursor := c.Catalog.Cursor(row, c.name)
	switch {
	case errors.Is(err, catalog.ErrNotFound):
		return missingPartition(row)
	case t.IsCopy():
		return copyRefusal(row)
	case err != nil || cursor == nil:
		return err
	}
	isOwned, err := c.Replica.Consumers().IsOwned(cursor)
	if isOwned {
		return kafkaerr.New(inUse, "an exclusive stream owns %s; stop it first", cursor.Consumer)
	}
	return err
}

func (c *groupCall) delete(ctx context.Context, d entry.GroupDeletion) error {
	if err := c.checkLoads(); err != nil {
		return err
	}
	c.auditDeletion(d.Topics)
	v, err := c.Replica.DeleteGroup(ctx, d)
	if err == nil && v != machine.Accepted {
		// The proxy repeats the call, which then sees the new state.
		return apierr.NotSent{Why: "the group has just changed; retry"}
	}
	return err
}
